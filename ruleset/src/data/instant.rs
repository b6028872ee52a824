//! Parses a cell as an instant: RFC 3339, or a local time in the column's time zone.

use chrono::{DateTime, NaiveDate, NaiveDateTime, Timelike as _};

use crate::schedule::{Local, Zone};

const OFFSET_HELP: &str = "write the date, the time and its offset, such as 2026-12-24T18:00:00Z";
const LOCAL_HELP: &str = "write the year first, such as 2026-12-24 or 2026-12-24 18:00";
const ZONE_HELP: &str =
    "add an offset, as in 2026-12-24T18:00:00Z, or declare the column's `time_zone`";

/// Returns milliseconds since the epoch, or a predicate about the text and a hint.
pub(super) fn parse(text: &str, zone: Option<Zone>) -> Result<i64, (String, &'static str)> {
    let invalid = |help| ("is not an instant".to_owned(), help);
    let (time, zone) = match (DateTime::parse_from_rfc3339(text), zone) {
        (Ok(at), _) => (at.naive_utc(), None),
        (_, Some(_)) => (local_time(text).ok_or_else(|| invalid(LOCAL_HELP))?, zone),
        (_, None) => return Err(invalid(local_time(text).map_or(OFFSET_HELP, |_| ZONE_HELP))),
    };
    if !time.nanosecond().is_multiple_of(1_000_000) {
        return Err(("is more precise than a millisecond".to_owned(), "keep three decimals"));
    }
    let Some(zone) = zone else { return Ok(time.and_utc().timestamp_millis()) };
    let (fault, direction) = match zone.instants(time) {
        Local::Once(ms) => return Ok(ms),
        Local::Twice(..) => ("occurs twice", "back"),
        Local::Skipped(_) => ("does not exist", "forward"),
    };
    Err((format!("{fault} in {}, because the clocks go {direction}", zone.name()), OFFSET_HELP))
}

/// Parses an ISO 8601 date with an optional time, which defaults to midnight.
pub(crate) fn local_time(text: &str) -> Option<NaiveDateTime> {
    // chrono would read `01-02-03` as a date in the year 1.
    if text.bytes().take_while(u8::is_ascii_digit).count() != 4 {
        return None;
    }
    let (date, rest) = NaiveDate::parse_and_remainder(text, "%Y-%m-%d").ok()?;
    let time = if rest.is_empty() { "00:00" } else { rest.strip_prefix(['T', ' '])? };
    Some(date.and_time(time.parse().ok()?))
}

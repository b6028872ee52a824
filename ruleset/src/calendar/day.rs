//! Days and times in a time zone, for the bounds of a period and for display.

use chrono::{NaiveDate, NaiveTime, TimeDelta};

use super::PERIOD_MS_MAX;
use crate::ir::INSTANT_MAX;
use crate::schedule::{Local, Zone};
use crate::value;

/// An invalid period or time zone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeriodError {
    /// The zone is not in this build's IANA database.
    #[error("time zone `{zone}` is not known")]
    Zone {
        /// The requested zone name.
        zone: String,
    },
    /// The input is neither a date nor an instant.
    #[error(
        "`{text}` is neither a date such as 2026-12-01 nor a time such as 2026-12-01T18:00:00Z"
    )]
    Malformed {
        /// The rejected input.
        text: String,
    },
    /// The year is before 1970 or after 9999.
    #[error("`{text}` is outside 1970 to 9999")]
    OutOfRange {
        /// The rejected input.
        text: String,
    },
    /// The period ends before it begins.
    #[error(
        "the period ends at {} and begins at {}, after that",
        value::instant_text(*.to_ms),
        value::instant_text(*.from_ms)
    )]
    Backwards {
        /// The requested start.
        from_ms: i64,
        /// The requested end.
        to_ms: i64,
    },
    /// The period exceeds ten years.
    #[error("the period has {days} days, limit {}", PERIOD_MS_MAX / 86_400_000)]
    TooLong {
        /// The requested length.
        days: i64,
    },
}

/// A zone of the IANA database.
#[derive(Clone, Copy, Debug)]
pub struct TimeZone(Zone);

/// UTC.
impl Default for TimeZone {
    fn default() -> TimeZone {
        TimeZone(Zone::UTC)
    }
}

impl TimeZone {
    /// Looks up a zone by its IANA name.
    pub fn named(name: &str) -> Result<TimeZone, PeriodError> {
        let clipped = || name.chars().take(64).collect();
        Zone::named(name).map(TimeZone).ok_or_else(|| PeriodError::Zone { zone: clipped() })
    }

    /// Parses the start of a period. A date yields its first millisecond, and an instant is returned as is.
    pub fn first(self, text: &str) -> Result<i64, PeriodError> {
        match self.date(text)? {
            Some(date) => self.start(date, text),
            None => instant(text),
        }
    }

    /// Parses the end of a period. A date yields its last millisecond, and an instant is returned as is.
    pub fn last(self, text: &str) -> Result<i64, PeriodError> {
        let Some(date) = self.date(text)? else { return instant(text) };
        // The year 10000 is out of range, so 9999-12-31 ends at the maximum instant.
        match date.succ_opt().map(|next| self.start(next, text)) {
            Some(Ok(next)) => Ok(next - 1),
            _ => Ok(INSTANT_MAX),
        }
    }

    fn date(self, text: &str) -> Result<Option<NaiveDate>, PeriodError> {
        if text.len() != 10 || text.bytes().all(|b| b.is_ascii_digit()) {
            return Ok(None);
        }
        let malformed = || PeriodError::Malformed { text: text.chars().take(64).collect() };
        NaiveDate::parse_from_str(text, "%Y-%m-%d").map(Some).map_err(|_| malformed())
    }

    /// Returns the start of a date: midnight, or the end of the gap if an offset change skips midnight.
    fn start(self, date: NaiveDate, text: &str) -> Result<i64, PeriodError> {
        let midnight = date.and_time(NaiveTime::MIN);
        // The longest gap is a whole day, skipped when a zone crossed the date line.
        let start = (0..=96).find_map(|quarters| {
            let local = midnight.checked_add_signed(TimeDelta::minutes(15 * quarters))?;
            match self.0.instants(local) {
                Local::Once(start) | Local::Twice(start, _) => Some(start),
                Local::Skipped(_) => None,
            }
        });
        let out = || PeriodError::OutOfRange { text: text.chars().take(64).collect() };
        start.filter(|start| (0..=INSTANT_MAX).contains(start)).ok_or_else(out)
    }

    /// Formats an instant in local time: `Fri 2026-12-04 20:00 +01:00`.
    #[must_use]
    pub fn text(self, ms: i64) -> String {
        let Some(local) = self.0.local(ms) else { return ms.to_string() };
        let seconds = if ms % 60_000 == 0 { "" } else { ":%S" };
        local.format(&format!("%a %Y-%m-%d %H:%M{seconds} %:z")).to_string()
    }
}

fn instant(text: &str) -> Result<i64, PeriodError> {
    let clipped = || text.chars().take(64).collect::<String>();
    let at = value::parse_instant(text).map_err(|_| PeriodError::Malformed { text: clipped() })?;
    match (0..=INSTANT_MAX).contains(&at) {
        true => Ok(at),
        false => Err(PeriodError::OutOfRange { text: clipped() }),
    }
}

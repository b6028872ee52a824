//! The `until` attribute: a timer's end in its local time, such as `"2026-11-08 20:00"`.

use chrono::NaiveDateTime;

use super::constant::{self, shorten};
use super::shape::Block;
use super::timers;
use crate::ir::{Except, INSTANT_MAX, Missed, Schedule, TimerDef};
use crate::lang::limits::ACTIVE_MS_MAX;
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal;
use crate::lang::{Code, Diagnostic};
use crate::schedule::{self, Clockwork, Plan, Zones};

const DAY_MS: u64 = 86_400_000;
/// Minimum gap between occurrences for a schedule to count as yearly.
const YEARLY_MS: u64 = 360 * DAY_MS;

/// Returns the timer's end in Unix milliseconds. An invalid value is reported and ignored.
pub(crate) fn read(session: &mut Session<'_>, block: &Block, schedule: &Schedule) -> Option<i64> {
    let at = block.value("until")?;
    let text = constant::text(session, at, "`until`")?;
    let zone = match (schedule, block.value("zone")) {
        (Schedule::Cron { zone, .. }, _) => zone.clone(),
        (Schedule::Every { .. }, None) => "UTC".to_owned(),
        (Schedule::Every { .. }, Some(at)) => constant::text(session, at, "`zone`")?,
    };
    // A full timestamp needs no time zone.
    if let Some(instant) = literal::instant(&text) {
        return Some(instant);
    }
    let Some(local) = parse_local(&text) else {
        let suggestion = literal::date(&text).map(|_| format!("{text} 00:00"));
        session.error(
            Code::BadInstant,
            at,
            format!("\"{}\" is not a valid end time", shorten(&text)),
            "`until` takes a date and a time of day in the timer's zone",
            match &suggestion {
                Some(suggestion) => {
                    format!("write \"{suggestion}\" for the first moment of that day")
                }
                None => "write for example \"2026-11-08 20:00\"".to_owned(),
            },
        );
        session.fix(at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
        return None;
    };
    match schedule::local_instant(&zone, local) {
        Ok(instant) => Some(instant.clamp(0, INSTANT_MAX)),
        Err(error) => {
            timers::report_bad_zone(session, block.value("zone").unwrap_or(at), &error);
            None
        }
    }
}

/// Parses `2026-11-08 20:00`, with optional seconds.
fn parse_local(text: &str) -> Option<NaiveDateTime> {
    let (date, time) = text.split_once([' ', 'T'])?;
    literal::date(date)?;
    // chrono would also accept `8:5`.
    let digits =
        |byte: (usize, u8)| if byte.0 % 3 == 2 { byte.1 == b':' } else { byte.1.is_ascii_digit() };
    if !matches!(time.len(), 5 | 8) || !time.bytes().enumerate().all(digits) {
        return None;
    }
    let seconds = if time.len() == 5 { ":00" } else { "" };
    NaiveDateTime::parse_from_str(&format!("{date} {time}{seconds}"), "%Y-%m-%d %H:%M:%S").ok()
}

/// Derives a missing `duration` as the time from the last occurrence to `until`.
pub(crate) fn duration(
    session: &mut Session<'_>,
    block: &Block,
    schedule: &Schedule,
    except: &Except,
) -> Option<i64> {
    let (at, until_ms) = (block.value("until")?, except.until_ms?);
    let timer = TimerDef {
        name: String::new(),
        schedule: schedule.clone(),
        duration_ms: 0,
        missed: Missed::Skip,
        jitter_ms: 0,
        except: except.clone(),
    };
    let last = Clockwork::new("", &timer).ok()?.previous_at_or_before(until_ms);
    let Some(last) = last else {
        session.error(
            Code::WindowRange,
            at,
            "the timer ends before it ever fires",
            "the schedule has no occurrence before this time",
            "choose a later time",
        );
        return None;
    };
    let (code, subject) = (Code::WindowRange, "the time from the last occurrence to `until`");
    timers::check_range(session, at, code, subject, until_ms - last, 1, ACTIVE_MS_MAX)
}

/// Warns if DST makes a duration of whole days end at a different time of day than it started. Only yearly
/// events are expected to keep the time of day.
pub(crate) fn warn_shifted_end(
    session: &mut Session<'_>,
    at: At,
    duration_ms: u64,
    (zone, plan): (&str, &Plan),
    except: &Except,
    (zones, scans_left): (&mut Zones, &mut u32),
) {
    if !duration_ms.is_multiple_of(DAY_MS) || *scans_left == 0 {
        return;
    }
    *scans_left -= 1;
    if plan.gap_ms() < YEARLY_MS {
        return;
    }
    let Ok(Some(shift)) = plan.shift(duration_ms, except, zones) else { return };
    let (actual, intended) = (shift.is.format("%H:%M"), shift.meant.format("%H:%M"));
    let span = session.span(at);
    session.report(
        Diagnostic::warning(
            Code::ShiftedEnd,
            span,
            format!("this ends at {actual} on {}, not at {intended}", shift.is.date()),
        )
        .cause(format!("a day is 24 hours here, and clocks change in {zone} within this time"))
        .help(format!(
            "write the end time instead: `until = \"{}\"`, with the intended year",
            shift.meant.format("%Y-%m-%d %H:%M")
        )),
    );
}

#[cfg(test)]
mod tests {
    use crate::lang::{Checked, Code, Source, check};
    use crate::schedule::Clockwork;

    /// 2027-11-01, 10:00 in Paris, where the clocks went back the day before.
    const END: i64 = 1_825_059_600_000;
    const HOUR: i64 = 3_600_000;

    fn checked(attributes: &str) -> Checked {
        let head = "ruleset \"t\" {\n  dialect = 1\n  context = \"t@1\"\n}\n";
        let text = format!("{head}timer \"t\" {{\n  zone = \"Europe/Paris\"\n{attributes}}}\n");
        check(&[Source { name: "t.rules.hcl".to_owned(), text }])
    }

    #[test]
    fn until_follows_local_time_across_dst() {
        let weeks = "  cron = \"0 10 18 OCT *\"\n  until = \"2027-11-01 10:00\"\n";
        let nights =
            "  cron = \"0 20 * * *\"\n  duration = \"20h\"\n  until = \"2027-11-01 10:00\"\n";
        for (attributes, hours) in [(weeks, 14 * 24 + 1), (nights, 20)] {
            let program = checked(attributes).program.unwrap();
            let timer = &program.timers[0];
            assert_eq!(timer.duration_ms, (hours * HOUR).unsigned_abs());
            let clock = Clockwork::new("t", timer).unwrap();
            let active = |at: i64| clock.active_at(timer.duration_ms, at);
            assert_eq!((active(END - 1), active(END), active(END + HOUR)), (true, false, false));
            let last = clock.previous_at_or_before(END + 400 * 24 * HOUR).unwrap();
            assert!(last < END && clock.next_after(last).is_none());
            assert_eq!(clock.end_of(last, timer.duration_ms), END);
        }
    }

    #[test]
    fn invalid_end_times_are_rejected() {
        for until in ["2027-11-01", "2027-11-01 8:00", "2027-11-31 10:00", "soon"] {
            let found = checked(&format!("  cron = \"0 10 18 OCT *\"\n  until = \"{until}\"\n"));
            let codes: Vec<Code> = found.errors().map(|error| error.code).collect();
            assert_eq!(codes, [Code::BadInstant], "{until}");
        }
    }
}

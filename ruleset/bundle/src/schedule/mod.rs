//! Timer schedules: cron in an IANA time zone or a fixed interval, with excluded dates and jitter.
//!
//! [`Plan`] is the nominal schedule. [`Clockwork`] is the effective one:
//! - an instant is skipped if its local date is excluded, or if it is at or after the timer's end;
//! - every other one is moved by an offset in `[0, jitter)`, a pure function of the rule set's
//!   name, the timer's name and the instant as planned: every node agrees on it, and a new version
//!   of the rules moves nothing. The offset also stays below the distance to the next planned
//!   instant. So instants keep their order even where a daylight saving time (DST) transition
//!   brings two of them closer together than the jitter.
//!
//! Every function is total: an instant outside 1970 to 9999 or a schedule that does not parse
//! yields `None`.

mod activity;
mod calendar;
pub mod cron;
mod dst;
mod plan;
mod windows;
mod zone;

use crate::ir::{Except, Schedule, TimerDef};
use crate::rng;
use calendar::Calendar;

pub(crate) use activity::Activity;
pub use calendar::date_text;
pub use dst::{Change, Shift, YEARS, Zones};
pub use plan::{EXPRESSION_BYTES_MAX, PERIOD_MS_MAX, PERIOD_MS_MIN, Plan};
pub use windows::Windows;
pub use zone::{Local, Zone, zone_names, zones_version};

/// An invalid schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// Not a cron expression of five fields.
    #[error("`{expression}` is not a cron expression: {reason}")]
    Cron {
        /// The cron expression.
        expression: String,
        /// The invalid field and its problem.
        reason: String,
    },
    /// The expression matches no date, such as 30 February.
    #[error("`{expression}` never matches")]
    Never {
        /// The cron expression.
        expression: String,
    },
    /// Not in the IANA database of this build.
    #[error("time zone `{zone}` is not known; use an IANA name such as `Europe/Paris` or `UTC`")]
    Zone {
        /// The unknown zone name.
        zone: String,
    },
    /// A period outside its limits.
    #[error("period is {period_ms} ms, expected {PERIOD_MS_MIN} to {PERIOD_MS_MAX}")]
    Period {
        /// The rejected period.
        period_ms: u64,
    },
    /// The jitter could reorder firings, or exceeds one day.
    #[error("jitter is {jitter_ms} ms, expected 0 to {jitter_ms_max} for this schedule")]
    Jitter {
        /// The rejected jitter.
        jitter_ms: u64,
        /// Maximum jitter for this schedule.
        jitter_ms_max: u64,
    },
    /// The excluded date ranges are unsorted, too long or too many.
    #[error("exceptions are malformed: {reason}")]
    Except {
        /// The invalid range and its problem.
        reason: String,
    },
}

/// A timer's parsed, effective schedule, including jitter, excluded dates and end time.
#[derive(Clone, Debug)]
pub struct Clockwork {
    plan: Plan,
    /// Hash of the rule set and timer names, which seeds the jitter.
    hash: u64,
    jitter_ms: u64,
    calendar: Calendar,
    /// End time, or `i64::MAX` for none.
    until_ms: i64,
}

impl Clockwork {
    /// Parses a timer of a rule set.
    ///
    /// # Errors
    /// The schedule, jitter or excluded dates are invalid.
    pub fn new(ruleset: &str, timer: &TimerDef) -> Result<Clockwork, ScheduleError> {
        let plan = Plan::new(&timer.schedule)?;
        let calendar = Calendar::new(&timer.except)?;
        let jitter_ms = timer.jitter_ms;
        if jitter_ms > 0 {
            let jitter_ms_max = plan.jitter_ms_max();
            if jitter_ms > jitter_ms_max {
                return Err(ScheduleError::Jitter { jitter_ms, jitter_ms_max });
            }
        }
        let hash = rng::name_hash(&format!("{ruleset}/timer.{}", timer.name));
        let until_ms = timer.except.until_ms.unwrap_or(i64::MAX);
        Ok(Clockwork { plan, hash, jitter_ms, calendar, until_ms })
    }

    /// The first instant after `t`.
    #[must_use]
    pub fn next_after(&self, t: i64) -> Option<i64> {
        // Jitter may shift the last planned instant past `t`. It cannot do so for earlier ones, since no
        // instant is shifted as far as its successor.
        let previous = || self.plan.previous_at_or_before(t).filter(|_| self.jitter_ms > 0);
        let mut planned = previous().or_else(|| self.plan.next_after(t))?;
        loop {
            let after = match self.calendar.range_at(planned) {
                // Skip to the end of the excluded range.
                Some(days) => self.calendar.start_of(days.last + 1)? - 1,
                None => match self.jittered(planned) {
                    instant if instant > t => {
                        return Some(instant).filter(|instant| *instant < self.until_ms);
                    }
                    _ => planned,
                },
            };
            planned = self.plan.next_after(after.max(planned))?;
        }
    }

    /// The last instant at or before `t`.
    #[must_use]
    pub fn previous_at_or_before(&self, t: i64) -> Option<i64> {
        let t = t.min(self.until_ms - 1);
        let mut planned = self.plan.previous_at_or_before(t)?;
        loop {
            let before = match self.calendar.range_at(planned) {
                Some(days) => self.calendar.start_of(days.first)? - 1,
                None => match self.jittered(planned) {
                    instant if instant <= t => return Some(instant),
                    _ => planned - 1,
                },
            };
            planned = self.plan.previous_at_or_before(before.min(planned - 1))?;
        }
    }

    /// Returns the end of the active window that begins at `start`, capped at the timer's end time.
    #[must_use]
    pub fn end_of(&self, start: i64, duration_ms: u64) -> i64 {
        start.saturating_add_unsigned(duration_ms).min(self.until_ms.max(start))
    }

    /// Whether the timer last fired less than `duration_ms` ago and has not reached its end time.
    #[must_use]
    pub fn active_at(&self, duration_ms: u64, now: i64) -> bool {
        duration_ms > 0
            && now < self.until_ms
            && self
                .previous_at_or_before(now)
                .is_some_and(|instant| now.abs_diff(instant) < duration_ms)
    }

    fn jittered(&self, planned: i64) -> i64 {
        if self.jitter_ms == 0 {
            return planned;
        }
        let gap = self.plan.next_after(planned).map_or(u64::MAX, |next| next.abs_diff(planned));
        // Jitter is at most a day, which is within the exact range of `scale`.
        let bits = rng::draw(planned.unsigned_abs(), self.hash, 0);
        planned + rng::scale(bits, self.jitter_ms.min(gap)) as i64
    }
}

/// Whether a timer that has a duration is active at `now`: less than its duration has passed
/// since it fired.
#[must_use]
pub fn active_at(ruleset: &str, timer: &TimerDef, now: i64) -> bool {
    Clockwork::new(ruleset, timer).is_ok_and(|clock| clock.active_at(timer.duration_ms, now))
}

/// Whether a timer uses `#` or `L`. Its version then has its own image format.
#[must_use]
pub fn is_monthly(timer: &TimerDef) -> bool {
    matches!(&timer.schedule, Schedule::Cron { expression, .. } if cron::is_monthly(expression))
}

/// Suggests an IANA name for an invalid zone name: one that differs in case, a bare city name, or an
/// unambiguous abbreviation.
pub fn zone_of(input: &str) -> Option<&'static str> {
    /// Standard and daylight time abbreviations that are not themselves zone names.
    const ABBREVIATIONS: [(&str, &str); 9] = [
        ("PST", "America/Los_Angeles"),
        ("PDT", "America/Los_Angeles"),
        ("MDT", "America/Denver"),
        ("CDT", "America/Chicago"),
        ("EDT", "America/New_York"),
        ("CEST", "Europe/Paris"),
        ("EEST", "Europe/Helsinki"),
        ("JST", "Asia/Tokyo"),
        ("KST", "Asia/Seoul"),
    ];
    let input = &*input.replace(' ', "_");
    // Skip `Etc/` zones, whose offsets have inverted signs.
    let matches_city = |name: &str| {
        let city = name.rsplit_once('/').filter(|(area, _)| *area != "Etc");
        city.is_some_and(|(_, city)| city.eq_ignore_ascii_case(input))
    };
    let short = ABBREVIATIONS.iter().find(|(short, _)| short.eq_ignore_ascii_case(input));
    zone_names()
        .find(|name| name.eq_ignore_ascii_case(input))
        .or_else(|| short.map(|(_, name)| *name))
        .or_else(|| zone_names().find(|name| matches_city(name)))
}

/// Whether an invalid zone name looks like an abbreviation or a UTC offset. Spelling suggestions would
/// mislead here, because similar names are hours apart.
#[must_use]
pub fn is_short_zone(input: &str) -> bool {
    let letters = input.bytes().take_while(u8::is_ascii_alphabetic).count();
    let rest = input.get(letters..).unwrap_or("");
    letters <= 5
        && rest.len() <= 6
        && rest.bytes().all(|b| b.is_ascii_digit() || b"+-:".contains(&b))
}

/// Converts a local time to an instant. An ambiguous time resolves to its first occurrence, and a skipped
/// time is shifted forward by the length of the gap.
///
/// # Errors
/// `Zone`.
pub fn local_instant(zone: &str, at: chrono::NaiveDateTime) -> Result<i64, ScheduleError> {
    let [first, _] = plan::instants(plan::read_zone(zone)?, at, false);
    Ok(first.unwrap_or_else(|| at.and_utc().timestamp_millis()))
}

/// Whether a schedule has an instant on one of these dates.
///
/// # Errors
/// As [`Clockwork::new`] for the exceptions.
pub fn falls_on(plan: &Plan, dates: &Except) -> Result<bool, ScheduleError> {
    let calendar = Calendar::new(dates)?;
    Ok(dates.days.iter().any(|days| {
        let (start, end) = (calendar.start_of(days.first), calendar.start_of(days.last + 1));
        let first = start.and_then(|start| plan.next_after((start - 1).max(0)));
        first.is_some_and(|first| end.is_none_or(|end| first < end))
    }))
}

#[cfg(test)]
mod tests;

//! Dates on which a timer does not fire.

use chrono::{Days as Plus, NaiveDate, NaiveTime, TimeDelta};

use super::ScheduleError;
use super::plan::{instants, read_zone};
use super::zone::Zone;
use crate::ir::{Days, Except};
use crate::limits::{EXCEPT_DAYS_MAX, EXCEPT_MAX};

/// Excluded date ranges and their time zone.
#[derive(Clone, Debug)]
pub(super) struct Calendar {
    zone: Zone,
    days: Vec<Days>,
}

impl Calendar {
    pub(super) fn new(except: &Except) -> Result<Calendar, ScheduleError> {
        let count = except.days.len();
        if count == 0 {
            return Ok(Calendar { zone: Zone::UTC, days: Vec::new() });
        }
        let fail = |reason: String| Err(ScheduleError::Except { reason });
        if count > EXCEPT_MAX {
            return fail(format!("{count} of them, limit {EXCEPT_MAX}"));
        }
        let mut end = None;
        for days in &except.days {
            let (first, last) = (date_text(days.first), date_text(days.last));
            if end.is_some_and(|end| days.first <= end) || days.last < days.first {
                return fail(format!("{first} to {last} is not in order"));
            }
            if days.last - days.first >= EXCEPT_DAYS_MAX {
                return fail(format!("{first} to {last} is over {EXCEPT_DAYS_MAX} days"));
            }
            end = Some(days.last);
        }
        Ok(Calendar { zone: read_zone(&except.zone)?, days: except.days.clone() })
    }

    /// Returns the excluded range that contains the local date of `t`.
    pub(super) fn range_at(&self, t: i64) -> Option<Days> {
        if self.days.is_empty() {
            return None;
        }
        let since = self.zone.local(t)?.date_naive().signed_duration_since(NaiveDate::default());
        self.range_containing(u32::try_from(since.num_days()).ok()?)
    }

    pub(super) fn range_containing(&self, range_containing: u32) -> Option<Days> {
        let after = self.days.partition_point(|days| days.first <= range_containing);
        self.days.get(after.checked_sub(1)?).copied().filter(|days| range_containing <= days.last)
    }

    /// The first moment of a date.
    pub(super) fn start_of(&self, day: u32) -> Option<i64> {
        let date = NaiveDate::default().checked_add_days(Plus::new(day.into()))?;
        instants(self.zone, date.and_time(NaiveTime::MIN), false).into_iter().flatten().next()
    }
}

/// Formats days since 1970-01-01 as a date, such as `2026-12-24`.
#[must_use]
pub fn date_text(day: u32) -> String {
    let date = NaiveDate::default().checked_add_signed(TimeDelta::days(day.into()));
    date.map_or_else(|| format!("day {day}"), |date| date.to_string())
}

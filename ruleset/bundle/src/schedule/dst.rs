//! The effect of daylight saving time (DST) transitions on a schedule, over the planning horizon.

use std::collections::BTreeMap;

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, TimeDelta, Utc};
use croner::Cron;

use super::calendar::Calendar;
use super::zone::Zone;

/// The inclusive range of years that is checked. It is fixed so that warnings do not depend on the clock, and
/// ends where many zone databases do.
pub const YEARS: (i32, i32) = (2024, 2037);

/// Interval at which a zone's offset is sampled. Zones keep an offset for at least a month.
const STEP: TimeDelta = TimeDelta::days(10);

/// A summary of a schedule's local times that DST transitions skip or repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The first affected local time.
    pub first: NaiveDateTime,
    /// The last affected local time.
    pub last: NaiveDateTime,
    /// Number of affected [`YEARS`].
    pub years: usize,
}

/// The end of an active window, shifted in local time by a DST transition within the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shift {
    /// The local end time without the transition.
    pub meant: NaiveDateTime,
    /// The actual local end time.
    pub is: NaiveDateTime,
}

/// The range of local times that an offset transition skips or repeats.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transition {
    from: NaiveDateTime,
    to: NaiveDateTime,
    /// True for a gap, false for an overlap.
    skipped: bool,
}

/// A cache of each zone's offset transitions.
#[derive(Debug, Default)]
pub struct Zones {
    transitions: BTreeMap<&'static str, Vec<Transition>>,
}

impl Zones {
    pub(super) fn transitions(&mut self, zone: Zone) -> &[Transition] {
        self.transitions.entry(zone.name()).or_insert_with(|| find_transitions(zone))
    }
}

fn offset(zone: Zone, at: NaiveDateTime) -> TimeDelta {
    let offset = zone.offset(at.and_utc().timestamp_millis());
    TimeDelta::seconds(offset.local_minus_utc().into())
}

fn find_transitions(zone: Zone) -> Vec<Transition> {
    let year =
        |year| NaiveDate::from_ymd_opt(year, 1, 1).unwrap_or_default().and_time(Default::default());
    let (mut at, end) = (year(YEARS.0), year(YEARS.1 + 1));
    let mut found = Vec::new();
    while at < end {
        let next = at + STEP;
        let (before, after) = (offset(zone, at), offset(zone, next));
        if before != after {
            let (mut low, mut high) = (at, next);
            while high - low > TimeDelta::seconds(1) {
                let middle = low + TimeDelta::seconds((high - low).num_seconds() / 2);
                if offset(zone, middle) == before { low = middle } else { high = middle }
            }
            let (from, to) = (high + before.min(after), high + before.max(after));
            found.push(Transition { from, to, skipped: after > before });
        }
        at = next;
    }
    found
}

/// Returns the cron's skipped and repeated local times, ignoring dates that `calendar` excludes.
pub(super) fn affected_times(
    cron: &Cron,
    transitions: &[Transition],
    calendar: &Calendar,
) -> [Option<Change>; 2] {
    [true, false].map(|skipped| {
        let (mut first, mut last) = (None, None);
        let mut years: Vec<i32> = Vec::new();
        for transition in transitions.iter().filter(|one| one.skipped == skipped) {
            let Some(at) = first_match_within(cron, transition) else { continue };
            let since = at.date().signed_duration_since(NaiveDate::default()).num_days();
            if u32::try_from(since).is_ok_and(|day| calendar.range_containing(day).is_some()) {
                continue;
            }
            first = first.or(Some(at));
            last = Some(at);
            if years.last() != Some(&at.year()) {
                years.push(at.year());
            }
        }
        first.map(|first| Change { first, last: last.unwrap_or(first), years: years.len() })
    })
}

/// Finds the last active window of length `duration` that spans a transition, ignoring excluded dates.
pub(super) fn shift(
    cron: &Cron,
    transitions: &[Transition],
    calendar: &Calendar,
    duration: TimeDelta,
) -> Option<Shift> {
    transitions.iter().rev().find_map(|change| {
        let start = cron.find_previous_occurrence(&change.from.and_utc(), false).ok()?.naive_utc();
        let meant = start.checked_add_signed(duration).filter(|meant| *meant >= change.to)?;
        let since = start.date().signed_duration_since(NaiveDate::default()).num_days();
        if u32::try_from(since).is_ok_and(|day| calendar.range_containing(day).is_some()) {
            return None;
        }
        let delta = change.to - change.from;
        Some(Shift { meant, is: if change.skipped { meant + delta } else { meant - delta } })
    })
}

/// The first local time of a cron in `[from, to)`.
fn first_match_within(cron: &Cron, transition: &Transition) -> Option<NaiveDateTime> {
    let from: DateTime<Utc> = transition.from.and_utc();
    let found = cron.find_next_occurrence(&from, true).ok()?.naive_utc();
    (found < transition.to).then_some(found)
}

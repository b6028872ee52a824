//! Lists the active windows of timers in a period, and their overlaps.
//!
//! Windows come from the code that fires the timers, so daylight saving time, exceptions and jitter
//! are exact. The functions are pure: the period is an argument. Output is bounded: the list for a
//! timer that fires too often is truncated and marked as such.

mod day;
mod ics;
mod overrides;
mod overview;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;

use crate::contents::Contents;
use crate::ir::{Schedule, TimerDef};
use crate::schedule::Clockwork;

pub use day::{PeriodError, TimeZone};
pub use ics::document;
pub use overrides::with_overrides;
pub use overview::Overview;

/// Maximum number of windows per timer. Truncation is recorded in [`Calendar::cut`].
pub const TIMER_WINDOWS_MAX: usize = 1_000;
/// Maximum total number of windows. Truncated timers are recorded in [`Calendar::cut`].
pub const WINDOWS_MAX: usize = 10_000;
/// Maximum number of overlaps listed.
pub const OVERLAPS_MAX: usize = 1_000;
/// Maximum length of a period: ten years.
pub const PERIOD_MS_MAX: i64 = 3_660 * 86_400_000;

/// An interval in which a timer is active, or an instant at which it fires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Window {
    /// Firing time, in milliseconds since the Unix epoch. Precedes the period if the window is already open
    /// when the period starts.
    pub start_ms: i64,
    /// The start plus the timer's duration, capped at the end of its schedule. Equals the start if the timer
    /// has no duration.
    pub end_ms: i64,
    /// The timer's name, or a scheduled override as `param.NAME = VALUE` and its conditions.
    pub timer: String,
}

/// An interval in which two timers, or two windows of one timer, are both active.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Overlap {
    /// Inclusive start, in milliseconds since the Unix epoch.
    pub start_ms: i64,
    /// Exclusive end, in milliseconds since the Unix epoch.
    pub end_ms: i64,
    /// The timers' names, sorted. They are equal if a timer overlaps itself.
    pub timers: (String, String),
}

/// Timer activity in a period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Calendar {
    /// Windows, sorted by start, end and timer.
    pub windows: Vec<Window>,
    /// Overlaps, sorted by start, end and timers.
    pub overlaps: Vec<Overlap>,
    /// Timers that are active throughout the period, as far as their windows are listed.
    pub always: Vec<String>,
    /// Timers whose list is truncated, each with the start of the first omitted window.
    pub cut: BTreeMap<String, i64>,
    /// Whether there are more overlaps than are listed.
    pub overlaps_cut: bool,
}

/// Lists timer activity in `from_ms..=to_ms`. The cost is proportional to the number of windows listed.
///
/// # Errors
/// If the period ends before it begins, or exceeds [`PERIOD_MS_MAX`].
pub fn calendar(contents: &Contents, from_ms: i64, to_ms: i64) -> Result<Calendar, PeriodError> {
    let mut calendar = windows(contents, from_ms, to_ms, TIMER_WINDOWS_MAX)?;
    overlaps(&mut calendar);
    Ok(calendar)
}

/// Says how long a timer stays active, in its own zone; `None` if it is not active at `now_ms`. Windows that
/// touch count as one.
#[doc(hidden)]
#[must_use]
pub fn active_until(contents: &Contents, timer: &TimerDef, now_ms: i64) -> Option<String> {
    window_end(&contents.clockwork(timer)?, timer.duration_ms, &zone_of(timer), now_ms..i64::MAX)
}

/// Says until when a schedule is active from the start of `period` on, but not beyond its end.
pub(crate) fn window_end(
    schedule: &Clockwork,
    duration_ms: u64,
    zone: &TimeZone,
    period: Range<i64>,
) -> Option<String> {
    let mut end = period.start;
    for _ in 0..TIMER_WINDOWS_MAX {
        let last = schedule.previous_at_or_before(end);
        match last.map(|start| schedule.end_of(start, duration_ms).min(period.end)) {
            Some(later) if later > end => end = later,
            _ => return (end > period.start).then(|| format!("until {}", zone.text(end))),
        }
    }
    Some("without interruption".to_owned())
}

/// Returns the zone in which a timer's times are shown.
#[doc(hidden)]
#[must_use]
pub fn zone_of(timer: &TimerDef) -> TimeZone {
    match &timer.schedule {
        Schedule::Cron { zone, .. } => TimeZone::named(zone).unwrap_or_default(),
        Schedule::Every { .. } => TimeZone::default(),
    }
}

/// Lists up to `count_max` windows of each timer, without overlaps.
fn windows(
    contents: &Contents,
    from_ms: i64,
    to_ms: i64,
    count_max: usize,
) -> Result<Calendar, PeriodError> {
    if to_ms < from_ms {
        return Err(PeriodError::Backwards { from_ms, to_ms });
    }
    if to_ms - from_ms > PERIOD_MS_MAX {
        return Err(PeriodError::TooLong { days: (to_ms - from_ms) / 86_400_000 });
    }
    let mut calendar = Calendar::default();
    for timer in &contents.timers {
        let Some(schedule) = contents.clockwork(timer) else { continue };
        let end = |start: i64| schedule.end_of(start, timer.duration_ms);
        let is_open = |start: &i64| end(*start) > from_ms || *start == from_ms;
        // Windows that began before the period may still be open. Find the earliest.
        let mut next = schedule.previous_at_or_before(from_ms).filter(is_open);
        for _ in 0..count_max {
            let before = next.and_then(|start| schedule.previous_at_or_before(start - 1));
            let Some(before) = before.filter(is_open) else { break };
            next = Some(before);
        }
        next = next.or_else(|| schedule.next_after(from_ms));
        let mut count = 0;
        // End of the timer's continuous activity since the start of the period.
        let mut active_until = from_ms;
        while let Some(start) = next.filter(|start| *start <= to_ms) {
            if count == count_max || calendar.windows.len() == WINDOWS_MAX {
                calendar.cut.insert(timer.name.clone(), start);
                break;
            }
            if start <= active_until {
                active_until = active_until.max(end(start));
            }
            let timer = timer.name.clone();
            calendar.windows.push(Window { start_ms: start, end_ms: end(start), timer });
            count += 1;
            next = schedule.next_after(start);
        }
        // A window's end is exclusive, whereas the period's is inclusive.
        let listed = calendar.cut.get(&timer.name).map_or(to_ms + 1, |cut| *cut);
        if count > 0 && timer.duration_ms > 0 && active_until >= listed {
            calendar.always.push(timer.name.clone());
        }
    }
    calendar.always.sort();
    calendar.windows.sort();
    Ok(calendar)
}

/// Finds overlapping windows, also of the same timer, and merges adjacent overlaps of each pair.
fn overlaps(calendar: &mut Calendar) {
    // The current active interval of each timer.
    let mut active: BTreeMap<&str, (i64, i64)> = BTreeMap::new();
    let mut found: BTreeMap<(String, String), Vec<(i64, i64)>> = BTreeMap::new();
    let mut count = 0;
    for window in calendar.windows.iter().filter(|window| window.end_ms > window.start_ms) {
        active.retain(|_, (_, end)| *end >= window.start_ms);
        for (other, (_, end)) in &active {
            let both = (window.start_ms, window.end_ms.min(*end));
            if both.0 >= both.1 {
                continue;
            }
            let mut pair = ((*other).to_owned(), window.timer.clone());
            if pair.0 > pair.1 {
                pair = (pair.1, pair.0);
            }
            let known = found.entry(pair).or_default();
            match known.last_mut().filter(|last| last.1 >= both.0) {
                Some(last) => last.1 = last.1.max(both.1),
                None if count == OVERLAPS_MAX => {
                    calendar.overlaps_cut = true;
                    continue;
                }
                None => {
                    known.push(both);
                    count += 1;
                }
            }
        }
        let interval = active.entry(&window.timer).or_insert((window.start_ms, window.end_ms));
        interval.1 = interval.1.max(window.end_ms);
    }
    let all = found.into_iter().flat_map(|(timers, intervals)| {
        let overlap =
            move |(start_ms, end_ms)| Overlap { start_ms, end_ms, timers: timers.clone() };
        intervals.into_iter().map(overlap)
    });
    calendar.overlaps = all.collect();
    calendar.overlaps.sort();
}

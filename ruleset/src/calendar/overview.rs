//! A calendar for drawing, in which a frequent timer is a band instead of a truncated list.

use std::collections::BTreeSet;

use super::overrides::add_overrides;
use super::{Calendar, PeriodError, Window, overlaps, windows};
use crate::contents::Contents;
use crate::schedule::Clockwork;

/// A timer with more windows than this in the period is frequent.
const DISTINCT_WINDOWS_MAX: usize = 100;
/// A band is interrupted by a pause longer than the period divided by this.
const PAUSE_DIVISOR: i64 = 50;

/// Timer activity over a whole period.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Overview {
    /// The windows and overlaps.
    pub calendar: Calendar,
    /// The frequent timers, and the overrides that follow them. Each of their windows spans a run of firings,
    /// and is in no overlap.
    pub bands: BTreeSet<String>,
}

impl Overview {
    /// Summarizes the timers in `from_ms..=to_ms`.
    ///
    /// # Errors
    /// As [`calendar`](super::calendar).
    pub fn of_timers(
        contents: &Contents,
        from_ms: i64,
        to_ms: i64,
    ) -> Result<Overview, PeriodError> {
        let mut calendar = windows(contents, from_ms, to_ms, DISTINCT_WINDOWS_MAX)?;
        let bands: BTreeSet<String> = std::mem::take(&mut calendar.cut).into_keys().collect();
        calendar.windows.retain(|window| !bands.contains(&window.timer));
        calendar.always.retain(|timer| !bands.contains(timer));
        overlaps(&mut calendar);
        for timer in contents.timers.iter().filter(|timer| bands.contains(&timer.name)) {
            let Some(schedule) = contents.clockwork(timer) else { continue };
            for (start_ms, end_ms) in runs(&schedule, timer.duration_ms, from_ms, to_ms) {
                calendar.windows.push(Window { start_ms, end_ms, timer: timer.name.clone() });
            }
        }
        calendar.windows.sort();
        Ok(Overview { calendar, bands })
    }

    /// As [`Overview::of_timers`], with the scheduled overrides.
    ///
    /// # Errors
    /// As [`calendar`](super::calendar).
    pub fn with_overrides(
        contents: &Contents,
        from_ms: i64,
        to_ms: i64,
    ) -> Result<Overview, PeriodError> {
        let mut all = Overview::of_timers(contents, from_ms, to_ms)?;
        add_overrides(contents, (from_ms, to_ms), &mut all.calendar, &mut all.bands);
        Ok(all)
    }
}

/// Returns the start and end of each run of firings. The cost does not depend on the number of firings.
fn runs(schedule: &Clockwork, duration_ms: u64, from_ms: i64, to_ms: i64) -> Vec<(i64, i64)> {
    let pause_ms = (to_ms - from_ms) / PAUSE_DIVISOR;
    let end = |start| schedule.end_of(start, duration_ms);
    let open = schedule.previous_at_or_before(from_ms).filter(|start| end(*start) >= from_ms);
    let (mut next, mut runs) = (open.or_else(|| schedule.next_after(from_ms)), Vec::new());
    while let Some(first) = next.filter(|first| *first <= to_ms) {
        let mut last = first;
        while let Some(later) = schedule.previous_at_or_before(to_ms.min(end(last) + pause_ms))
            && later > last
        {
            last = later;
        }
        runs.push((first, end(last)));
        next = schedule.next_after(last);
    }
    runs
}

//! The set of active timers, cached until one of them starts or ends.

use std::ops::Range;
use std::sync::Arc;

use super::Clockwork;
use crate::ir::{INSTANT_MAX, TimerDef};

/// A cache of a rule set's active timers, for hosts that query on every evaluation. A hit costs two
/// comparisons, and a schedule is consulted only when its timer starts or ends. Clones share the schedules.
#[derive(Clone, Debug)]
pub struct Windows {
    /// Each schedule with its duration; `None` if the timer is invalid or has no duration.
    timers: Arc<[Option<(Clockwork, u64)>]>,
    active: Vec<bool>,
    /// The time range in which each entry of `active` is valid.
    ranges: Vec<Range<i64>>,
    /// The intersection of those per-timer ranges.
    valid: Range<i64>,
}

impl Windows {
    /// Parses the timers of a rule set, in slot order.
    pub fn new<'a>(ruleset: &str, timers: impl IntoIterator<Item = &'a TimerDef>) -> Windows {
        let parsed = |timer: &TimerDef| {
            let clockwork = Clockwork::new(ruleset, timer).ok();
            clockwork.filter(|_| timer.duration_ms > 0).map(|clock| (clock, timer.duration_ms))
        };
        let timers: Arc<[_]> = timers.into_iter().map(parsed).collect();
        let (active, ranges) = (vec![false; timers.len()], vec![0..0; timers.len()]);
        Windows { timers, active, ranges, valid: 0..0 }
    }

    /// Whether the cached result is valid at `now_ms`.
    #[must_use]
    #[inline]
    pub fn hold(&self, now_ms: i64) -> bool {
        self.valid.contains(&now_ms)
    }

    /// Returns the result of the last call to [`Windows::at`]. Initially no timer is active.
    #[must_use]
    #[inline]
    pub fn active(&self) -> &[bool] {
        &self.active
    }

    /// Copies the cached state from a clone, without allocating.
    pub fn follow(&mut self, other: &Windows) {
        if Arc::ptr_eq(&self.timers, &other.timers) {
            self.active.clone_from_slice(&other.active);
            self.ranges.clone_from_slice(&other.ranges);
            self.valid = other.valid.clone();
        }
    }

    /// Returns whether each timer is active at `now_ms`, according to [`Clockwork::active_at`].
    pub fn at(&mut self, now_ms: i64) -> &[bool] {
        if !(0..INSTANT_MAX).contains(&now_ms) {
            // Schedules are undefined here, but cached ranges may be unbounded, so invalidate them.
            self.active.fill(false);
            self.ranges.fill(0..0);
            self.valid = 0..0;
        } else if !self.hold(now_ms) {
            self.valid = 0..INSTANT_MAX;
            let cached = self.active.iter_mut().zip(&mut self.ranges);
            for (timer, (active, range)) in self.timers.iter().zip(cached) {
                let Some((clock, duration_ms)) = timer else { continue };
                if !range.contains(&now_ms) {
                    (*active, *range) = clock.window(*duration_ms, now_ms);
                }
                self.valid = self.valid.start.max(range.start)..self.valid.end.min(range.end);
            }
        }
        &self.active
    }
}

impl Clockwork {
    /// Returns whether the timer is active, and the time range for which that result is valid.
    pub(super) fn window(&self, duration_ms: u64, now_ms: i64) -> (bool, Range<i64>) {
        let last = self.previous_at_or_before(now_ms);
        let next = self.next_after(now_ms).unwrap_or(i64::MAX);
        let end = last.map_or(i64::MIN, |last| self.end_of(last, duration_ms));
        match last.filter(|_| now_ms < end) {
            Some(last) => (true, last..end.min(next)),
            None => (false, end..next),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ir::{Except, Missed, Schedule};

    fn timer(name: &str, schedule: Schedule, duration_ms: u64, until_ms: Option<i64>) -> TimerDef {
        let (missed, name) = (Missed::Fire, name.to_owned());
        let except = Except { until_ms, ..Except::default() };
        TimerDef { name, schedule, duration_ms, missed, jitter_ms: 0, except }
    }

    fn cron(expression: &str, zone: &str) -> Schedule {
        Schedule::Cron { expression: expression.to_owned(), zone: zone.to_owned() }
    }

    /// Start of the random walk: 2026-10-25T01:00:00Z, when DST ends in Paris.
    const START_MS: i64 = 1_792_890_000_000;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn cached_state_matches_schedule_in_any_query_order(
            steps in prop::collection::vec((-7_200_000i64..7_200_000, 0u8..8), 1..60),
        ) {
            let hour = 3_600_000;
            let timers = [
                timer("night", cron("0 3 * * *", "Europe/Paris"), 2 * hour as u64, None),
                timer("often", Schedule::Every { period_ms: 60_000 }, 20_000, None),
                timer("longer_than_its_period", Schedule::Every { period_ms: 60_000 }, 90_000, None),
                timer("ends", cron("30 * * * *", "UTC"), hour as u64, Some(START_MS + hour)),
                timer("moment", cron("* * * * *", "UTC"), 0, None),
                timer("broken", cron("never", "UTC"), 5, None),
            ];
            let timers: Vec<TimerDef> = timers
                .into_iter()
                .map(|timer| TimerDef { jitter_ms: u64::from(timer.name == "night") * 60_000, ..timer })
                .collect();
            let mut windows = Windows::new("hunt", &timers);
            let shared: Vec<_> = timers.iter().map(|one| super::super::Activity::new("hunt", one)).collect();
            let mut now = START_MS;
            for (step, scale) in steps {
                now += step >> (3 * scale);
                let expected: Vec<bool> =
                    timers.iter().map(|timer| super::super::active_at("hunt", timer, now)).collect();
                prop_assert_eq!(windows.at(now), &expected[..], "at {}", now);
                let states = shared.iter().map(|one| one.as_ref().is_some_and(|one| one.at(now)));
                prop_assert_eq!(states.collect::<Vec<_>>(), expected, "at {}", now);
            }
        }
    }
}

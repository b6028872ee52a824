//! The set of active timers, cached until one of them starts or ends.

use std::ops::Range;
use std::sync::Arc;

use super::Clockwork;
use crate::ir::{INSTANT_MAX, TimerDef};

/// The timers of a rule set, for hosts that ask at every evaluation: most answers are two comparisons,
/// and a schedule is asked once each time its timer begins or ends. Clones share the schedules.
#[derive(Clone, Debug)]
pub struct Windows {
    /// With its duration; `None` for a schedule that cannot be run, which is never active.
    timers: Arc<[Option<(Clockwork, u64)>]>,
    active: Vec<bool>,
    /// The instants for which each answer holds.
    each: Vec<Range<i64>>,
    /// Those for which all of them do.
    all: Range<i64>,
}

impl Windows {
    /// Parses the timers of a rule set, in slot order.
    pub fn new<'a>(ruleset: &str, timers: impl IntoIterator<Item = &'a TimerDef>) -> Windows {
        let parsed = |timer: &TimerDef| {
            let clockwork = Clockwork::new(ruleset, timer).ok();
            clockwork.filter(|_| timer.duration_ms > 0).map(|clock| (clock, timer.duration_ms))
        };
        let timers: Arc<[_]> = timers.into_iter().map(parsed).collect();
        let (active, each) = (vec![false; timers.len()], vec![0..0; timers.len()]);
        Windows { timers, active, each, all: 0..0 }
    }

    /// Whether what was last asked for holds at this instant, too.
    #[must_use]
    #[inline]
    pub fn hold(&self, now_ms: i64) -> bool {
        self.all.contains(&now_ms)
    }

    /// Which timers were active at the instant that was last asked for; none before that.
    #[must_use]
    #[inline]
    pub fn active(&self) -> &[bool] {
        &self.active
    }

    /// Takes over what a clone was asked for last. Allocates nothing.
    pub fn follow(&mut self, other: &Windows) {
        if Arc::ptr_eq(&self.timers, &other.timers) {
            self.active.clone_from_slice(&other.active);
            self.each.clone_from_slice(&other.each);
            self.all = other.all.clone();
        }
    }

    /// Whether each timer is active at an instant, as [`Clockwork::active_at`] says.
    pub fn at(&mut self, now_ms: i64) -> &[bool] {
        if !(0..INSTANT_MAX).contains(&now_ms) {
            // No schedule says anything of that, and what is remembered reaches up to here.
            self.active.fill(false);
            self.each.fill(0..0);
            self.all = 0..0;
        } else if !self.hold(now_ms) {
            self.all = 0..INSTANT_MAX;
            let answers = self.active.iter_mut().zip(&mut self.each);
            for (timer, (active, holds)) in self.timers.iter().zip(answers) {
                let Some((clock, duration_ms)) = timer else { continue };
                if !holds.contains(&now_ms) {
                    (*active, *holds) = clock.window(*duration_ms, now_ms);
                }
                self.all = self.all.start.max(holds.start)..self.all.end.min(holds.end);
            }
        }
        &self.active
    }
}

impl Clockwork {
    /// Whether the timer is active, and for which instants that answer holds.
    fn window(&self, duration_ms: u64, now_ms: i64) -> (bool, Range<i64>) {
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

    /// Some hours around a change of summer time in Paris.
    const AROUND: i64 = 1_793_494_800_000;

    proptest! {
        #[test]
        fn whatever_was_asked_before_the_answer_is_the_schedules(
            steps in prop::collection::vec((-7_200_000i64..7_200_000, 0u8..8), 1..60),
        ) {
            let hour = 3_600_000;
            let timers = [
                timer("night", cron("0 3 * * *", "Europe/Paris"), 2 * hour as u64, None),
                timer("often", Schedule::Every { period_ms: 60_000 }, 20_000, None),
                timer("longer_than_its_period", Schedule::Every { period_ms: 60_000 }, 90_000, None),
                timer("ends", cron("30 * * * *", "UTC"), hour as u64, Some(AROUND + hour)),
                timer("moment", cron("* * * * *", "UTC"), 0, None),
                timer("broken", cron("never", "UTC"), 5, None),
            ];
            let timers: Vec<TimerDef> = timers
                .into_iter()
                .map(|timer| TimerDef { jitter_ms: u64::from(timer.name == "night") * 60_000, ..timer })
                .collect();
            let mut windows = Windows::new("hunt", &timers);
            let mut now = AROUND;
            for (step, scale) in steps {
                now += step >> (3 * scale);
                let truth: Vec<bool> =
                    timers.iter().map(|timer| super::super::active_at("hunt", timer, now)).collect();
                prop_assert_eq!(windows.at(now), &truth[..], "at {}", now);
            }
        }
    }
}

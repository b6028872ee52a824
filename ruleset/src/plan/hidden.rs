//! Finds the first time at which two overrides of one parameter can both apply, so that one hides the other.

use crate::calendar::{TimeZone, window_end};
use crate::contents::Contents;
use crate::ir::Schedule;
use crate::schedule::Clockwork;
use crate::targeting::Condition;

/// Maximum number of windows to pass in search of a common one.
const STEPS_MAX: usize = 1_000;

/// An override's conditions, with the schedule and duration of its timer.
pub(super) struct Reach {
    pub(super) when: Condition,
    timer: Option<(Clockwork, u64)>,
    /// The name of the timer's time zone. Empty if there is none.
    pub(super) zone: String,
}

impl Reach {
    pub(super) fn of(contents: &Contents, when: Condition) -> Reach {
        let timer = when.during.and_then(|at| contents.timers.get(usize::from(at)));
        let zone = timer.map_or("", |def| match &def.schedule {
            Schedule::Cron { zone, .. } => zone,
            Schedule::Every { .. } => &def.except.zone,
        });
        let timer = timer.and_then(|def| Some((contents.clockwork(def)?, def.duration_ms)));
        Reach { when, timer, zone: zone.to_owned() }
    }

    /// Says until when the override applies, if its timer is active at `at_ms`.
    pub(super) fn active_until(&self, at_ms: i64) -> Option<String> {
        let (clock, duration_ms) =
            self.timer.as_ref().filter(|_| self.when.from_ms <= Some(at_ms))?;
        let zone = TimeZone::named(&self.zone).unwrap_or_default();
        window_end(clock, *duration_ms, &zone, at_ms..self.when.until_ms.unwrap_or(i64::MAX))
    }

    /// Returns the first instant from `at_ms` on at which both can hold for one game and player.
    pub(super) fn first_overlap(&self, other: &Reach, mut at_ms: i64) -> Option<i64> {
        let (own, theirs) = (&self.when, &other.when);
        let differ = |a: &Option<String>, b: &Option<String>| a.is_some() && b.is_some() && a != b;
        if differ(&own.scope.zone, &theirs.scope.zone)
            || differ(&own.scope.shard, &theirs.scope.shard)
            || own.arm.zip(theirs.arm).is_some_and(|(a, b)| a.0 == b.0 && a.1 != b.1)
        {
            return None;
        }
        for _ in 0..STEPS_MAX {
            let first = self.next(at_ms)?;
            at_ms = other.next(first)?;
            if at_ms == first {
                return Some(first);
            }
        }
        None
    }

    /// Returns the first instant from `at_ms` on at which the time conditions hold.
    fn next(&self, at_ms: i64) -> Option<i64> {
        let mut at_ms = at_ms.max(self.when.from_ms.unwrap_or(at_ms));
        if let Some((clock, duration_ms)) = &self.timer {
            let end =
                clock.previous_at_or_before(at_ms).map(|start| clock.end_of(start, *duration_ms));
            if end <= Some(at_ms) {
                at_ms = clock.next_after(at_ms)?;
            }
        }
        Some(at_ms).filter(|at| self.when.until_ms.is_none_or(|until| *at < until))
    }
}

//! A timer's state, cached for many threads without a lock.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{Clockwork, Zone};
use crate::ir::{INSTANT_MAX, TimerDef};

const LENGTH_BITS: u32 = 24;
/// How far a cached range extends on either side of its lookup: 92 days, so its length fits [`LENGTH_BITS`].
const REACH_MS: i64 = 8_000_000_000;

/// A timer with a duration. No lookup allocates.
#[derive(Debug)]
pub(crate) struct Activity {
    clock: Clockwork,
    duration_ms: u64,
    /// The whole seconds for which the last result is valid: the first (38 bits), their number, and the
    /// result (1 bit). A single word cannot be read torn.
    cached: AtomicU64,
}

impl Activity {
    /// Returns `None` if the timer is invalid or has no duration.
    pub(crate) fn new(ruleset: &str, timer: &TimerDef) -> Option<Activity> {
        let clock = Clockwork::new(ruleset, timer).ok().filter(|_| timer.duration_ms > 0)?;
        // The first use of a time zone allocates.
        let _ =
            (clock.plan.next_after(0), Zone::named(&timer.except.zone).map(|zone| zone.offset(0)));
        Some(Activity { clock, duration_ms: timer.duration_ms, cached: AtomicU64::new(0) })
    }

    /// As [`Clockwork::active_at`].
    pub(crate) fn at(&self, now_ms: i64) -> bool {
        if !(0..INSTANT_MAX).contains(&now_ms) {
            return false;
        }
        let word = self.cached.load(Ordering::Relaxed);
        let (first, length) = (word >> (LENGTH_BITS + 1), (word >> 1) % (1 << LENGTH_BITS));
        if (first..first + length).contains(&(now_ms.unsigned_abs() / 1_000)) {
            return word & 1 == 1;
        }
        let (is_active, valid) = self.clock.window(self.duration_ms, now_ms);
        let first = valid.start.max(now_ms - REACH_MS).max(0).unsigned_abs().div_ceil(1_000);
        let length =
            (valid.end.min(now_ms + REACH_MS).unsigned_abs() / 1_000).saturating_sub(first);
        self.cached.store(
            first << (LENGTH_BITS + 1) | length << 1 | u64::from(is_active),
            Ordering::Relaxed,
        );
        is_active
    }

    /// The first instant after `now_ms` at which the timer fires or ends.
    pub(crate) fn next_change(&self, now_ms: i64) -> Option<i64> {
        Some(self.clock.window(self.duration_ms, now_ms).1.end).filter(|end| *end < i64::MAX)
    }
}

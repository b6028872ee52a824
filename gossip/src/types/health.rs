//! Local health, after Dadgar, Phillips, Currey: *Lifeguard: Local Health Awareness for More Accurate Failure
//! Detection* (2018).
//!
//! A node that runs late cannot tell a failed peer from a response that it has not read yet, and its retries
//! add to the load. It therefore stretches its timeouts. Lifeguard infers slowness from missed responses. Here
//! it is measured as timer lag, so that a partition or a mass failure does not slow healthy nodes down.

use std::time::Duration;

use crate::timing::{FREEZE_MIN, LAG_MIN, OVERLOAD_DECAY, PAUSE_MIN};
use crate::types::time::Time;

const SCORE_MAX: u32 = 7;

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// The time at which the score reaches 0.
    recovers_at: Time,
    /// The end of the last pause, and the total length of all pauses.
    pub(crate) resumed_at: Time,
    pub(crate) paused: Duration,
    pub(crate) freezes_count: u32,
}

impl Health {
    pub(crate) fn record_lag(&mut self, lag: Duration, now: Time) {
        let Some(doublings) = (lag.as_millis() / LAG_MIN.as_millis()).checked_ilog2() else {
            return;
        };
        self.recovers_at =
            self.recovers_at.max(now.plus(OVERLOAD_DECAY * (doublings + 1).min(SCORE_MAX)));
        if lag >= PAUSE_MIN {
            // Every overdue timer reports the same pause.
            let pause = lag.min(now.since(self.resumed_at));
            self.paused += pause;
            self.freezes_count = self.freezes_count.saturating_add((pause >= FREEZE_MIN).into());
            self.resumed_at = now;
        }
    }

    /// Returns 0 for a healthy node, and up to 7 for an overloaded one.
    pub(crate) fn score(&self, now: Time) -> u32 {
        self.recovers_at.since(now).as_millis().div_ceil(OVERLOAD_DECAY.as_millis()) as u32
    }
}

/// A rate limit for optional work.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    spent_at: Option<Time>,
}

impl Budget {
    /// Returns true at most once per `interval`.
    pub(crate) fn spend(&mut self, interval: Duration, now: Time) -> bool {
        let is_available = self.spent_at.is_none_or(|at| now.since(at) >= interval);
        if is_available {
            self.spent_at = Some(now);
        }
        is_available
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn score_follows_the_worst_lag_and_decays() {
        for (lag_ms, expected) in
            [(99, [0, 0, 0]), (100, [1, 0, 0]), (900, [4, 3, 0]), (u64::MAX, [7, 6, 0])]
        {
            let mut health = Health::default();
            health.record_lag(Duration::from_millis(lag_ms), Time::ZERO);
            health.record_lag(Duration::from_millis(lag_ms.min(100)), Time::ZERO);
            let scores = [0, 4_000, 28_000].map(|at| health.score(Time::from_millis(at)));
            assert_eq!(scores, expected, "{lag_ms} ms");
        }
    }
}

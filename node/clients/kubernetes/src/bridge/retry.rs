//! Retry backoff and rate limiting of warnings.

use std::time::{Duration, Instant};

const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Lower than the 30 s of client-go, because a rollback may be waiting for the API server to recover.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The minimum time between two warnings about the same operation.
const WARNING_PERIOD: Duration = Duration::from_secs(60);
/// Initial period without warnings, which covers agent startup and lost races with another bridge.
pub(super) const WARNING_GRACE: Duration = Duration::from_secs(15);

/// Exponential backoff with jitter.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    ceiling: Duration,
}

impl Backoff {
    /// The next delay: between half of the ceiling and the ceiling, which doubles each time.
    pub(super) fn next(&mut self) -> Duration {
        self.ceiling = (self.ceiling * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.ceiling.mul_f64(rand::random_range(0.5..=1.0))
    }
}

/// Limits the warnings about an operation that keeps failing.
#[derive(Debug)]
pub(super) struct Throttle {
    quiet_until: Instant,
    has_warned: bool,
}

impl Throttle {
    /// Suppresses all warnings for the first `grace`.
    pub(super) fn with_grace(grace: Duration) -> Throttle {
        Throttle { quiet_until: Instant::now() + grace, has_warned: false }
    }

    /// Records a failure, and returns whether to log it.
    pub(super) fn on_failure(&mut self) -> bool {
        let now = Instant::now();
        let is_due = now >= self.quiet_until;
        if is_due {
            (self.quiet_until, self.has_warned) = (now + WARNING_PERIOD, true);
        }
        is_due
    }

    /// Records a success, and returns whether it follows a warning.
    pub(super) fn on_success(&mut self) -> bool {
        std::mem::take(&mut self.has_warned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_limit_with_jitter() {
        let mut backoff = Backoff::default();
        let delays: Vec<Duration> = (0..20).map(|_| backoff.next()).collect();
        for (attempt, delay) in delays.iter().enumerate() {
            let ceiling = (BACKOFF_MIN * (1 << attempt)).min(BACKOFF_MAX);
            assert!((ceiling / 2..=ceiling).contains(delay), "{delays:?}");
        }
        assert!(delays[10..].iter().any(|delay| *delay != delays[10]));
    }

    #[test]
    fn failure_is_logged_once_per_period_despite_successes() {
        let mut warnings = Throttle::with_grace(Duration::ZERO);
        assert!(warnings.on_failure() && !warnings.on_failure());
        assert!(warnings.on_success() && !warnings.on_success() && !warnings.on_failure());
        warnings.quiet_until = Instant::now();
        assert!(warnings.on_failure());
    }
}

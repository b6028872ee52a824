//! Detects that the process was frozen, without I/O.

use std::time::Duration;

/// A longer interval between two heartbeats is a pause.
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(2);
/// After this many pauses without progress, each further one doubles the threshold. Otherwise a
/// process that is paused during every reconnection would never receive an event.
const PAUSES_BEFORE_BACKOFF: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct PauseDetector {
    last_beat: Option<Duration>,
    /// Pauses since the last progress.
    count: u32,
}

impl PauseDetector {
    /// Records a heartbeat, and returns whether a pause preceded it. `now` is wall-clock time, because
    /// the monotonic clock stops while a host is suspended. A clock step only costs a reconnection.
    pub(super) fn beat(&mut self, now: Duration) -> bool {
        let threshold =
            PAUSE_MIN * 2_u32.saturating_pow(self.count.saturating_sub(PAUSES_BEFORE_BACKOFF));
        let is_pause = self.last_beat.replace(now).is_some_and(|at| now.abs_diff(at) > threshold);
        self.count += u32::from(is_pause);
        is_pause
    }

    /// Records that the game has taken an event, or has none to take.
    pub(super) fn progress(&mut self) {
        self.count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses(detector: &mut PauseDetector, seconds: &[u64]) -> Vec<u64> {
        seconds.iter().copied().filter(|at| detector.beat(Duration::from_secs(*at))).collect()
    }

    #[test]
    fn a_long_interval_or_a_clock_step_is_a_pause() {
        assert_eq!(pauses(&mut PauseDetector::default(), &[50, 52, 55, 56, 10, 11]), [55, 10]);
    }

    #[test]
    fn constant_pauses_are_tolerated_only_until_there_is_progress() {
        let mut detector = PauseDetector::default();
        assert_eq!(pauses(&mut detector, &[0, 3, 6, 9, 12, 15, 60, 63]), [3, 6, 9, 60]);
        detector.progress();
        assert_eq!(pauses(&mut detector, &[66]), [66]);
    }
}

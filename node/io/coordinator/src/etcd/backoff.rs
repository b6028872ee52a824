//! Exponential backoff between attempts.

use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(super) struct Backoff {
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    pub(super) const fn between(min: Duration, max: Duration) -> Backoff {
        Backoff { min, max, next: min }
    }

    /// Returns the current delay and doubles the next one, up to `max`.
    pub(super) fn next_delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = (delay * 2).min(self.max);
        delay
    }

    pub(super) fn reset(&mut self) {
        self.next = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_max_and_resets() {
        let seconds = Duration::from_secs;
        let mut backoff = Backoff::between(seconds(1), seconds(5));
        assert_eq!([(); 5].map(|()| backoff.next_delay()), [1, 2, 4, 5, 5].map(seconds));
        backoff.reset();
        assert_eq!(backoff.next_delay(), seconds(1));
    }
}

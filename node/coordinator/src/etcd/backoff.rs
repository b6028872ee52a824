//! Exponential backoff between attempts.

use std::time::Duration;

/// How long to wait next.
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

    /// The pause that is due. The one after it is twice as long, up to the longest.
    pub(super) fn take(&mut self) -> Duration {
        let due = self.next;
        self.next = (due * 2).min(self.max);
        due
    }

    /// Begin with the shortest one again: something worked.
    pub(super) fn reset(&mut self) {
        self.next = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_the_longest_and_begin_anew() {
        let seconds = Duration::from_secs;
        let mut pause = Backoff::between(seconds(1), seconds(5));
        assert_eq!([(); 5].map(|()| pause.take()), [1, 2, 4, 5, 5].map(seconds));
        pause.reset();
        assert_eq!(pause.take(), seconds(1));
    }
}

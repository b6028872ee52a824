//! A lapse: a time in which this node may have missed events, because it heard no peer or could not write.
//!
//! Its log then ends before the present. A joining peer that took its [join point](crate::wire::join_point)
//! from that log would give new consumers earlier events, so the node must first catch up.

use std::time::Duration;

use crate::causality::vector::VersionVector;
use crate::types::time::Time;
use crate::wire::join_point::STALL_TIMEOUT;

/// A node with peers hears from one several times in this period.
const SILENCE_MIN: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(crate) struct Lapse {
    /// The time of the last frame, unless its sender was leaving.
    heard_at: Option<Time>,
    /// After this time, the missed events are presumed lost with their hosts.
    until: Time,
    /// The missed events, once an up-to-date peer has shown them.
    missed: Option<VersionVector>,
}

impl Lapse {
    /// Records contact with a peer. Returns whether it ends an unexpected silence.
    pub(crate) fn on_contact(&mut self, is_leaving: bool, now: Time) -> bool {
        let last = std::mem::replace(&mut self.heard_at, (!is_leaving).then_some(now));
        last.is_some_and(|at| now.since(at) >= SILENCE_MIN)
    }

    pub(crate) fn begin(&mut self, until: Time) {
        (self.until, self.missed) = (self.until.max(until), None);
    }

    /// Handles a vector comparison with an up-to-date peer. `ahead` computes the events that this node lacks.
    pub(crate) fn on_compared(&mut self, ahead: impl FnOnce() -> VersionVector, now: Time) {
        if now < self.until && self.missed.is_none() {
            (self.until, self.missed) = (now.plus(STALL_TIMEOUT), Some(ahead()));
        }
    }

    pub(crate) fn is_over(&self, local: &VersionVector, now: Time) -> bool {
        now >= self.until || self.missed.as_ref().is_some_and(|missed| local.dominates(missed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_lapse_does_not_shorten_the_first() {
        let mut lapse = Lapse::default();
        lapse.begin(Time::from_millis(120));
        lapse.begin(Time::from_millis(15));
        let is_over = |ms| lapse.is_over(&VersionVector::default(), Time::from_millis(ms));
        assert_eq!([119, 120].map(is_over), [false, true]);
    }
}

//! Timer coalescing: periodic work runs together with the SWIM probe, so an idle node wakes once per period.

use std::time::Duration;

use crate::types::time::Time;

/// A probe that is late by less than this fraction of the period does not shift the later ticks.
const DRIFT_DIVISOR: u32 = 32;

/// The phase of a node's ticks. It follows the node's own probes, so nodes do not tick in unison.
#[derive(Debug, Default)]
pub(crate) struct Tick {
    origin: Option<Time>,
}

impl Tick {
    /// Returns the first tick after `time`.
    pub(crate) fn after(&self, time: Time, period: Duration) -> Time {
        let period = u64::try_from(period.as_nanos()).unwrap_or(u64::MAX).max(1);
        let ahead = i128::from(time.0) - i128::from(self.origin.unwrap_or(time).0);
        Time(time.0.saturating_add(period - ahead.rem_euclid(period.into()) as u64))
    }

    /// Returns the tick that is nearest to `at`.
    pub(crate) fn round(&mut self, at: Time, period: Duration) -> Time {
        self.origin.get_or_insert(at);
        self.after(Time::ZERO.plus(at.since(Time::ZERO).saturating_sub(period / 2)), period)
    }

    /// Returns the deadline for a probe that is due at `at`. It is never later, and a probe that is far from
    /// any tick moves the ticks instead.
    pub(crate) fn follow(&mut self, at: Time, period: Duration) -> Time {
        let tick = self.round(at, period);
        let is_near = tick <= at && at.since(tick) < period / DRIFT_DIVISOR;
        *self.origin.insert(if is_near { tick } else { at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_follow_probes_and_never_delay_them() {
        let (mut tick, period, ms) = (Tick::default(), Duration::from_secs(2), Time::from_millis);
        for (due, armed) in [(2_300, 2_300), (4_310, 4_300), (6_290, 6_290), (8_700, 8_700)] {
            assert_eq!(tick.follow(ms(due), period), ms(armed));
        }
        assert_eq!([9_600, 9_800].map(|at| tick.round(ms(at), period)), [8_700, 10_700].map(ms));
        assert_eq!([0, 8_700].map(|at| tick.after(ms(at), period)), [700, 10_700].map(ms));
    }
}

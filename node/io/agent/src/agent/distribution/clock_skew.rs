//! Clock skew between this host and its peers, for status reports and to detect a wrong clock.
//!
//! A delayed frame looks like a peer whose clock is behind. Such a reading is therefore checked by a round trip, as in
//! NTP, and only the part that no delay explains counts.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_control::host::clock::{ClockJudge, origin_ms};
use cairn_gossip::{Body, NodeId, Replica, Time};
use cairn_types::clock::wall_ms;

/// Interval at which the time is resent to peers, since clocks can be adjusted or drift.
const SEND_INTERVAL: Duration = Duration::from_secs(600);
/// The reading on a new link may be delayed by the initial synchronization, so another follows within this time.
const SETTLING_TIME: Duration = Duration::from_secs(60);

/// A larger difference indicates a wrong clock rather than latency or drift.
const SKEW_MS_MAX: u64 = 3_600_000;

/// A reading that is behind by less is used as it is.
const USUAL_DELAY_MS: u64 = 1_000;

/// The latest clock readings from peers.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    sent_at: Time,
    /// The time of the latest new link.
    linked_at: Time,
    /// This agent's start time by each peer's clock. Unlike offsets, these reveal a local clock change at
    /// once.
    started_ms: BTreeMap<NodeId, i64>,
    judge: ClockJudge,
}

impl Clocks {
    /// Returns how far a peer's clock is ahead of the local one, ignoring network latency.
    pub(crate) fn ahead_ms(&self, node: &NodeId, now: Time) -> Option<i64> {
        Some(self.started_ms.get(node)?.saturating_sub(origin_ms(wall_ms(), now)))
    }

    /// Returns the local wall-clock time, unless most peers disagree with it.
    pub(crate) fn trusted_ms(&self, now: Time) -> Option<u64> {
        let now_ms = wall_ms();
        self.agree_on(origin_ms(now_ms, now)).then_some(now_ms)
    }

    /// Returns whether at least half of the peers agree with `own_ms`.
    fn agree_on(&self, own_ms: i64) -> bool {
        let others = self.started_ms.values();
        let differ = others.filter(|other| other.abs_diff(own_ms) > SKEW_MS_MAX).count();
        differ * 2 <= self.started_ms.len()
    }

    /// Handles a peer's [`Body::Clock`] or [`Body::ClockCheck`], and returns the answer. `own_ms` is the wall clock.
    pub(crate) fn on_frame(
        &mut self,
        node: NodeId,
        body: &Body,
        own_ms: u64,
        now: Time,
    ) -> Option<Body> {
        match *body {
            Body::Clock { time_ms } => {
                let behind_ms = own_ms.saturating_sub(time_ms);
                let reading = origin_ms(time_ms, now);
                // No delay lasts an hour.
                if behind_ms <= USUAL_DELAY_MS || behind_ms > SKEW_MS_MAX {
                    self.started_ms.insert(node, reading);
                }
                (behind_ms > USUAL_DELAY_MS)
                    .then(|| Body::ClockCheck { asked_ms: now.as_millis(), time_ms: None })
            }
            Body::ClockCheck { asked_ms, time_ms: None } => {
                Some(Body::ClockCheck { asked_ms, time_ms: Some(own_ms) })
            }
            Body::ClockCheck { asked_ms, time_ms: Some(time_ms) } => {
                let asked = Time::from_millis(asked_ms.min(now.as_millis()));
                self.judge.on_answer(node, asked, time_ms, origin_ms(own_ms, now), now);
                let latest_ms = time_ms.saturating_add(now.as_millis().saturating_sub(asked_ms));
                self.started_ms.insert(node, origin_ms(own_ms.clamp(time_ms, latest_ms), now));
                None
            }
            _ => None,
        }
    }

    /// See [`ClockJudge::offset_ms`].
    pub(crate) fn offset_ms(&self) -> i64 {
        self.judge.offset_ms()
    }

    /// Returns the wall-clock time, corrected by the peers' if the local clock is wrong.
    pub(crate) fn fleet_ms(&self) -> u64 {
        wall_ms().saturating_sub_signed(self.offset_ms())
    }

    /// Judges the local clock. Returns the check that all connected peers should get now.
    pub(crate) fn judge(&mut self, replica: &Replica, now: Time) -> Option<Body> {
        let readings = || {
            let is_live = |node| replica.member(node).is_some();
            self.started_ms.iter().filter(|(node, _)| is_live(node)).map(|(_, ms)| *ms).collect()
        };
        let is_due = self.judge.poll(origin_ms(wall_ms(), now), readings, now);
        is_due.then(|| Body::ClockCheck { asked_ms: now.as_millis(), time_ms: None })
    }

    pub(crate) fn record_new_link(&mut self, now: Time) {
        self.linked_at = now;
    }

    /// The short interval applies until a reading has been sent over links that have all settled.
    fn interval(&self) -> Duration {
        if self.sent_at.since(self.linked_at) < SETTLING_TIME {
            SETTLING_TIME
        } else {
            SEND_INTERVAL
        }
    }

    /// Returns whether the time should be resent to peers. If so, also drops the readings of former members.
    pub(crate) fn is_due(&mut self, replica: &Replica, now: Time) -> bool {
        if now.since(self.sent_at) < self.interval() {
            return false;
        }
        self.sent_at = now;
        self.started_ms.retain(|node, _| replica.member(node).is_some());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_resent_sooner_until_a_new_link_has_settled() {
        let mut clocks = Clocks::default();
        clocks.record_new_link(Time::from_millis(700_000));
        for (sent_ms, expected) in
            [(600_000, SETTLING_TIME), (701_000, SETTLING_TIME), (761_000, SEND_INTERVAL)]
        {
            clocks.sent_at = Time::from_millis(sent_ms);
            assert_eq!(clocks.interval(), expected, "sent at {sent_ms} ms");
        }
    }

    #[test]
    fn a_delay_is_no_skew_and_hides_none_that_exceeds_the_round_trip() {
        const START_MS: u64 = 1 << 40;
        // The delays of the reading, of the check and of its answer.
        for (ahead_ms, delays, expected) in [
            (0, [22_000, 10, 10], 0),
            (0, [22_000, 9_000, 30_000], 0),
            (-22_000, [10, 10, 10], -21_990),
            (-22_000, [40_000, 10, 10], -21_990),
            (22_000, [10, 10, 10], 21_990),
        ] {
            let node = NodeId([1; 16]);
            let starts = [START_MS, START_MS.saturating_add_signed(ahead_ms)];
            let mut ends = [Clocks::default(), Clocks::default()];
            let mut frame = Some(Body::Clock { time_ms: starts[1] });
            let mut now_ms = 0;
            let seen =
                |clocks: &Clocks| Some(clocks.started_ms.get(&node)? - START_MS.cast_signed());
            for (end, delay_ms) in [0, 1, 0].into_iter().zip(delays) {
                now_ms += delay_ms;
                let now = Time::from_millis(now_ms);
                frame = frame
                    .and_then(|body| ends[end].on_frame(node, &body, starts[end] + now_ms, now));
                assert!(seen(&ends[0]).is_none_or(|seen| seen == expected), "{delays:?}");
            }
            assert_eq!((seen(&ends[0]), frame), (Some(expected), None));
        }
    }

    #[test]
    fn clock_is_untrusted_when_most_peers_disagree() {
        let hour = SKEW_MS_MAX.cast_signed();
        let agree_on = |own_ms, peers: &[i64]| {
            let peers = peers.iter().zip(0..).map(|(ms, n)| (NodeId([n; 16]), *ms));
            Clocks { started_ms: peers.collect(), ..Clocks::default() }.agree_on(own_ms)
        };
        assert!(agree_on(0, &[]) && agree_on(hour, &[0, 0]));
        assert!(!agree_on(hour + 1, &[0]) && !agree_on(0, &[hour + 1, 0, 2 * hour]));
        assert!(agree_on(0, &[0, 2 * hour]), "a tie favors the local clock");
    }
}

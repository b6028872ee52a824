//! Clock skew between this host and its peers, for status reports and to detect a wrong clock.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Replica, Time};
use cairn_types::clock::wall_ms;

/// How often peers are told the time again: a clock may be set, or stop being set.
const TELL_EVERY: Duration = Duration::from_secs(600);

/// A clock that differs by more than this is wrong, not late.
const WRONG_MS: u64 = 3_600_000;

/// What peers' clocks said last.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    told_at: Time,
    /// When this agent started, by the clock of each peer: so it shows at once when ours is set.
    started_ms: BTreeMap<NodeId, i64>,
}

/// When this agent started, by a clock that says `time_ms` now.
fn started_ms(time_ms: u64, now: Time) -> i64 {
    time_ms.cast_signed().saturating_sub(now.as_millis().cast_signed())
}

impl Clocks {
    /// How far a peer's clock is ahead of this machine's. Its words took some milliseconds.
    pub(super) fn ahead_ms(&self, node: &NodeId, now: Time) -> Option<i64> {
        Some(self.started_ms.get(node)?.saturating_sub(started_ms(wall_ms(), now)))
    }

    /// What this machine's clock says, if that is right as far as its peers can tell.
    pub(super) fn right_ms(&self, now: Time) -> Option<u64> {
        let now_ms = wall_ms();
        self.agree_on(started_ms(now_ms, now)).then_some(now_ms)
    }

    /// Whether no more than half of the peers say something else.
    fn agree_on(&self, own_ms: i64) -> bool {
        let others = self.started_ms.values();
        let differ = others.filter(|other| other.abs_diff(own_ms) > WRONG_MS).count();
        differ * 2 <= self.started_ms.len()
    }

    /// Records the time that a peer sent.
    pub(super) fn received(&mut self, node: NodeId, time_ms: u64, now: Time) {
        self.started_ms.insert(node, started_ms(time_ms, now));
    }

    /// Whether it is time to send the time to peers again. Nodes that are no longer members expire then.
    pub(super) fn is_due(&mut self, replica: &Replica, now: Time) -> bool {
        if now.since(self.told_at) < TELL_EVERY {
            return false;
        }
        self.told_at = now;
        self.started_ms.retain(|node, _| replica.member(node).is_some());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_wrong_when_most_peers_say_so() {
        let hour = WRONG_MS.cast_signed();
        let agree_on = |own_ms, peers: &[i64]| {
            let peers = peers.iter().zip(0..).map(|(ms, n)| (NodeId([n; 16]), *ms));
            Clocks { told_at: Time::ZERO, started_ms: peers.collect() }.agree_on(own_ms)
        };
        assert!(agree_on(0, &[]) && agree_on(hour, &[0, 0]));
        assert!(!agree_on(hour + 1, &[0]) && !agree_on(0, &[hour + 1, 0, 2 * hour]));
        assert!(agree_on(0, &[0, 2 * hour]), "one of two may be the wrong one");
        assert_eq!(started_ms(5_000, Time::from_millis(2_000)), 3_000);
    }
}

//! The join point: the events that existed in the fleet when this node started. New consumers start after it.
//!
//! A node that inferred the join point from its own log would replay the fleet's history, so it waits for
//! anti-entropy with an up-to-date peer. If all peers are joining, the whole fleet has just started, and
//! their logs together are complete.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::causality::vector::VersionVector;
use crate::types::id::Peer;
use crate::types::time::Time;

/// Time to wait for an up-to-date peer when all peers are joining.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Replaces [`SETTLE_TIMEOUT`] while a seed or peer is unresponsive. Exceeds the gap timeout.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(45);
/// Time without progress after which the remaining events are presumed lost with their host.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A node's progress in fetching the events that the fleet had when it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinState {
    /// Caught up. Also assumed for releases before 0.5, which do not report a state.
    #[default]
    Current,
    /// The join point is unknown.
    Joining,
    /// The join point is known, and events are being fetched.
    CatchingUp,
}

#[derive(Debug, Default)]
pub(crate) struct JoinPoint {
    is_known: bool,
    /// The events that peers had at the last comparison, until all have arrived.
    awaited: VersionVector,
    /// Peers that reported [`JoinState::Joining`].
    joining: BTreeSet<Peer>,
    /// Time of the first comparison, or of the last catch-up progress.
    idle_since: Option<Time>,
    /// Whether an up-to-date peer had the same records, and therefore the same epoch.
    pub(crate) has_records: bool,
    /// Whether the log showed no sign of an established fleet at startup.
    pub(crate) is_new_node: bool,
    /// Until this time, a node without peers does not take its own log for the present.
    pub(crate) expects_peers_until: Time,
}

impl JoinPoint {
    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    pub(crate) fn awaited(&self) -> &VersionVector {
        &self.awaited
    }

    pub(crate) fn state(&self, local: &VersionVector) -> JoinState {
        match self.is_known {
            false => JoinState::Joining,
            true if local.dominates(&self.awaited) => JoinState::Current,
            true => JoinState::CatchingUp,
        }
    }

    /// Records that a peer has repaired part of a long backlog.
    pub(crate) fn record_progress(&mut self, now: Time) {
        self.idle_since = Some(now);
    }

    /// Handles a finished vector comparison. `ahead` computes the peers' events beyond `local`.
    pub(crate) fn on_compared(
        &mut self,
        (peer, theirs): (Peer, JoinState),
        local: &VersionVector,
        ahead: impl FnOnce() -> VersionVector,
        now: Time,
    ) {
        let idle = now.since(*self.idle_since.get_or_insert(now));
        match (self.state(local), theirs) {
            (JoinState::Current, _) => self.awaited = VersionVector::new(),
            // Some awaited events may have been lost with their host.
            (_, JoinState::Current) => self.settle(ahead()),
            (JoinState::CatchingUp, _) if idle >= STALL_TIMEOUT => self.settle(ahead()),
            (JoinState::CatchingUp, _) => {}
            (JoinState::Joining, JoinState::Joining) => _ = self.joining.insert(peer),
            // The peer will soon catch up or time out.
            (JoinState::Joining, JoinState::CatchingUp) => self.idle_since = Some(now),
        }
    }

    /// Returns whether only joining peers responded within the timeout. `open` lists the connected peers.
    pub(crate) fn is_cold_start(
        &self,
        mut open: impl Iterator<Item = Peer>,
        has_all_seeds: bool,
        now: Time,
    ) -> bool {
        let is_complete = has_all_seeds && open.all(|peer| self.joining.contains(&peer));
        let timeout = if is_complete { SETTLE_TIMEOUT } else { UNRESPONSIVE_TIMEOUT };
        !self.joining.is_empty() && self.idle_since.is_some_and(|since| now.since(since) >= timeout)
    }

    /// Sets the join point to the local log plus `ahead`.
    pub(crate) fn settle(&mut self, ahead: VersionVector) {
        (self.is_known, self.awaited) = (true, ahead);
        self.joining.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Incarnation, NodeId, Stream};

    const PEER: Peer = Peer { node: NodeId([1; 16]), boot: 1 };

    fn upto(seq: u64) -> VersionVector {
        [(Stream { origin: PEER.node, incarnation: Incarnation::default() }, seq)]
            .into_iter()
            .collect()
    }

    fn compare(join_point: &mut JoinPoint, theirs: JoinState, ahead: u64, second: u64) -> bool {
        let now = Time::from_millis(second * 1_000);
        join_point.on_compared((PEER, theirs), &upto(1), || upto(ahead), now);
        join_point.is_cold_start([PEER].into_iter(), true, now)
    }

    #[test]
    fn catching_up_peers_do_not_imply_cold_start() {
        let mut join_point = JoinPoint::default();
        assert!(!compare(&mut join_point, JoinState::Joining, 1, 0));
        assert!((1..600).all(|second| !compare(&mut join_point, JoinState::CatchingUp, 5, second)));
        assert_eq!(join_point.state(&upto(1)), JoinState::Joining);

        let mut join_point = JoinPoint::default();
        assert_eq!(
            [0, 1, 2].map(|second| compare(&mut join_point, JoinState::Joining, 1, second)),
            [false, false, true]
        );
    }

    #[test]
    fn stalled_catch_up_times_out() {
        let mut join_point = JoinPoint::default();
        compare(&mut join_point, JoinState::Current, 9, 0);
        compare(&mut join_point, JoinState::CatchingUp, 1, 119);
        assert_eq!(join_point.state(&upto(1)), JoinState::CatchingUp);
        compare(&mut join_point, JoinState::CatchingUp, 1, 120);
        assert_eq!(join_point.state(&upto(1)), JoinState::Current);
    }
}

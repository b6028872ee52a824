//! The fleet's present: which events existed when this node started. A new consumer starts after them.
//!
//! A node that guessed from its own log would replay the fleet's history. So it waits for a comparison with a peer
//! that has caught up. If all peers are joining, the whole fleet has just started, and what they hold is all there is.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::Peer;
use crate::time::Time;
use crate::vector::VersionVector;

/// How long peers that are all joining may still learn from another one.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
/// The same while a seed or a peer has not answered. It outlasts a peer's wait for expired events.
const SILENT_FOR: Duration = Duration::from_secs(45);
/// After how long without progress the rest of a catch-up counts as lost with its host.
const STALLED_FOR: Duration = Duration::from_secs(120);

/// A node's progress in fetching the events that the fleet had when it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinState {
    /// It has them. Releases before 0.5 do not say, and count as this.
    #[default]
    Current,
    /// It does not know which they are.
    Joining,
    /// It knows, and is fetching them.
    CatchingUp,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Present {
    is_known: bool,
    /// The events that peers had at the last comparison, until all have arrived.
    awaited: VersionVector,
    /// The peers that were joining when they compared.
    joining: BTreeSet<Peer>,
    /// The first comparison, or the last progress of a catch-up.
    quiet_since: Option<Time>,
    /// A current peer had the same records, and so the same epoch.
    pub(crate) has_records: bool,
    /// At the start, the log showed no sign of an established fleet.
    pub(crate) is_new_node: bool,
}

impl Present {
    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    pub(crate) fn awaited(&self) -> &VersionVector {
        &self.awaited
    }

    /// The state of this node, whose log is `held`.
    pub(crate) fn state(&self, held: &VersionVector) -> JoinState {
        match self.is_known {
            false => JoinState::Joining,
            true if held.dominates(&self.awaited) => JoinState::Current,
            true => JoinState::CatchingUp,
        }
    }

    /// A peer has repaired part of a long backlog.
    pub(crate) fn progressed(&mut self, now: Time) {
        self.quiet_since = Some(now);
    }

    /// A comparison with a peer is complete. `ahead` computes what all peers have beyond `held`.
    pub(crate) fn compared(
        &mut self,
        (peer, theirs): (Peer, JoinState),
        held: &VersionVector,
        ahead: impl FnOnce() -> VersionVector,
        now: Time,
    ) {
        let quiet = now.since(*self.quiet_since.get_or_insert(now));
        match (self.state(held), theirs) {
            (JoinState::Current, _) => self.awaited = VersionVector::new(),
            // Some of what was awaited may have been lost with its host.
            (_, JoinState::Current) => self.settle(ahead()),
            (JoinState::CatchingUp, _) if quiet >= STALLED_FOR => self.settle(ahead()),
            (JoinState::CatchingUp, _) => {}
            (JoinState::Joining, JoinState::Joining) => _ = self.joining.insert(peer),
            // It will be current, or give up, before long.
            (JoinState::Joining, JoinState::CatchingUp) => self.quiet_since = Some(now),
        }
    }

    /// Whether joining peers are all that this node will hear. `open` are those with a link.
    pub(crate) fn has_heard_all(
        &self,
        mut open: impl Iterator<Item = Peer>,
        has_all_seeds: bool,
        now: Time,
    ) -> bool {
        let is_complete = has_all_seeds && open.all(|peer| self.joining.contains(&peer));
        let patience = if is_complete { SETTLES_WITHIN } else { SILENT_FOR };
        !self.joining.is_empty()
            && self.quiet_since.is_some_and(|since| now.since(since) >= patience)
    }

    /// The present is this node's log and `ahead`.
    pub(crate) fn settle(&mut self, ahead: VersionVector) {
        (self.is_known, self.awaited) = (true, ahead);
        self.joining.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Life, NodeId, Stream};

    const PEER: Peer = Peer { node: NodeId([1; 16]), boot: 1 };

    fn upto(seq: u64) -> VersionVector {
        [(Stream { origin: PEER.node, life: Life::default() }, seq)].into_iter().collect()
    }

    fn compare(present: &mut Present, theirs: JoinState, ahead: u64, second: u64) -> bool {
        let now = Time::from_millis(second * 1_000);
        present.compared((PEER, theirs), &upto(1), || upto(ahead), now);
        present.has_heard_all([PEER].into_iter(), true, now)
    }

    #[test]
    fn peers_that_are_catching_up_are_not_taken_for_a_fleet_that_has_just_started() {
        let mut present = Present::default();
        assert!(!compare(&mut present, JoinState::Joining, 1, 0));
        assert!((1..600).all(|second| !compare(&mut present, JoinState::CatchingUp, 5, second)));
        assert_eq!(present.state(&upto(1)), JoinState::Joining);

        let mut present = Present::default();
        assert_eq!(
            [0, 1, 2].map(|second| compare(&mut present, JoinState::Joining, 1, second)),
            [false, false, true]
        );
    }

    #[test]
    fn a_catch_up_whose_source_is_lost_ends() {
        let mut present = Present::default();
        compare(&mut present, JoinState::Current, 9, 0);
        compare(&mut present, JoinState::CatchingUp, 1, 119);
        assert_eq!(present.state(&upto(1)), JoinState::CatchingUp);
        compare(&mut present, JoinState::CatchingUp, 1, 120);
        assert_eq!(present.state(&upto(1)), JoinState::Current);
    }
}

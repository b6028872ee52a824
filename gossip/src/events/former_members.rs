//! A restarted controller's comparisons with the long-lived members that it knew.
//!
//! Sites behind NAT meet only at a controller. While it is down, each has a log that is current for that site alone.

use std::collections::{BTreeMap, BTreeSet};

use crate::timing::COMPARISON_RETRY_INTERVAL;
use crate::types::id::NodeId;
use crate::types::time::Time;
use crate::wire::join_state::JoinState;

/// Maximum number of requests in a round, because each may need a handshake. The rest wait for the next.
const ROUND_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct FormerMembers {
    pub(crate) awaited: BTreeSet<NodeId>,
    /// The state of each peer at its last comparison.
    compared: BTreeMap<NodeId, JoinState>,
    asked_at: BTreeMap<NodeId, Time>,
}

impl FormerMembers {
    pub(super) fn on_compared(&mut self, node: NodeId, state: JoinState) {
        self.compared.insert(node, state);
    }

    pub(crate) fn is_current(&self, node: &NodeId) -> bool {
        self.compared.get(node) == Some(&JoinState::Current)
    }

    pub(super) fn has_current_peer(&self) -> bool {
        self.compared.values().any(|state| *state == JoinState::Current)
    }

    pub(crate) fn uncompared(&self) -> impl Iterator<Item = NodeId> {
        self.awaited.iter().copied().filter(|node| !self.compared.contains_key(node))
    }

    /// Returns the `candidates` to ask now, those that have waited longest first.
    pub(crate) fn next_round(
        &mut self,
        mut candidates: Vec<NodeId>,
        overload: u32,
        now: Time,
    ) -> Vec<NodeId> {
        candidates.retain(|node| {
            self.asked_at.get(node).is_none_or(|at| now.since(*at) >= COMPARISON_RETRY_INTERVAL)
        });
        candidates.sort_by_key(|node| self.asked_at.get(node).copied());
        candidates.truncate(ROUND_MAX / (overload as usize + 1));
        self.asked_at.extend(candidates.iter().map(|node| (*node, now)));
        candidates
    }
}

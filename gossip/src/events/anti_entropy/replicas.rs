//! The peers that count as replicas, and their confirmation of a draining node's log.

use std::collections::BTreeSet;

use super::AntiEntropy;
use crate::causality::vector::VersionVector;
use crate::interface::effects::Effects;
use crate::types::id::{Dot, NodeId, Peer};
use crate::types::time::Time;

/// A draining node's search for a peer that stays and has its events.
#[derive(Debug)]
pub(crate) struct Handover {
    pub(crate) started_at: Time,
    /// The log's vector at the start.
    pub(crate) events: VersionVector,
    /// Whether a peer has confirmed those events since the start.
    pub(crate) is_confirmed: bool,
}

impl AntiEntropy {
    pub(crate) fn start_handover(&mut self, events: VersionVector, now: Time) {
        self.handover = Some(Handover { started_at: now, events, is_confirmed: false });
    }

    pub(crate) fn handover(&self) -> Option<&Handover> {
        self.handover.as_ref()
    }

    /// Records that a peer has just confirmed events, which only a replica does.
    pub(super) fn on_confirmation(&mut self, id: Peer) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.is_withdrawn = false;
        if let Some(handover) = &mut self.handover {
            handover.is_confirmed |= peer.known.dominates(&handover.events);
        }
    }

    /// Records that a peer is no replica, until it confirms events again.
    pub(crate) fn on_withdrawn(&mut self, id: Peer, fx: &Effects<'_>) {
        if let Some(peer) = self.peer(id, fx) {
            peer.is_withdrawn = true;
        }
    }

    pub(crate) fn is_withdrawn(&self, id: &Peer) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.is_withdrawn)
    }

    /// Returns whether any recent peer has withdrawn.
    pub(crate) fn has_withdrawn(&self) -> bool {
        self.peers.values().any(|peer| peer.is_withdrawn)
    }

    /// Returns whether a replica is known to store all of `events`.
    pub(crate) fn has_replica(&self, events: &VersionVector) -> bool {
        self.replicas().any(|(_, known)| known.dominates(events))
    }

    /// Returns the replicas that are known to store this event.
    pub(crate) fn holders(&self, dot: &Dot) -> BTreeSet<NodeId> {
        // A vector also covers expired events, which the peer no longer stores.
        let epoch = dot.stream.incarnation.epoch;
        let holds = |known: &VersionVector| epoch >= known.horizon() && known.contains(dot);
        self.replicas().filter(|(_, known)| holds(known)).map(|(node, _)| node).collect()
    }

    fn replicas(&self) -> impl Iterator<Item = (NodeId, &VersionVector)> {
        let staying = self.peers.iter().filter(|(_, peer)| !peer.is_withdrawn);
        staying.map(|(id, peer)| (id.node, &peer.known))
    }
}

//! The live members, kept up to date from foca's notifications without a pass over all of them.

use std::collections::BTreeMap;

use super::Member;
use crate::id::{NodeId, Peer};
use crate::identity::Identity;

/// See the [module](self).
#[derive(Default)]
pub(super) struct Roster {
    /// The newest run of each other node.
    pub(super) members: BTreeMap<NodeId, Member>,
    /// Runs that foca holds for alive but that are not members: earlier runs of a node, which are not yet declared
    /// down, and nodes beyond the limit.
    pub(super) spare: BTreeMap<Peer, Member>,
    /// [`Identity::rejoins`], where that is not 0.
    rejoins: BTreeMap<Peer, u32>,
    /// The nodes whose entry in `members` has changed.
    pub(super) changed: Vec<NodeId>,
}

impl Roster {
    /// A run is alive. Returns false if it does not fit within `members_max`.
    pub(super) fn up(&mut self, identity: Identity, own: NodeId, members_max: usize) -> bool {
        let Identity { peer, addr, rejoins } = identity;
        self.rejoins.extend((rejoins > 0).then_some((peer, rejoins)));
        let known = self.members.get(&peer.node);
        let fits = known.is_some() || self.members.len() < members_max;
        if fits && peer.node != own && known.is_none_or(|known| known.peer.boot <= peer.boot) {
            let earlier = self.members.insert(peer.node, Member { peer, addr });
            self.spare.extend(earlier.filter(|one| one.peer != peer).map(|one| (one.peer, one)));
            self.changed.push(peer.node);
        } else {
            self.spare.insert(peer, Member { peer, addr });
        }
        fits
    }

    /// A run is down. Another run of its node, or a node that did not fit, takes its place.
    pub(super) fn down(&mut self, peer: Peer, own: NodeId) {
        self.rejoins.remove(&peer);
        if self.spare.remove(&peer).is_some()
            || self.members.get(&peer.node).is_none_or(|one| one.peer != peer)
        {
            return;
        }
        self.members.remove(&peer.node);
        self.changed.push(peer.node);
        let is_free = |run: &&Peer| run.node != own && !self.members.contains_key(&run.node);
        let next = self
            .spare
            .keys()
            .filter(is_free)
            .max_by_key(|run| (run.node == peer.node, **run))
            .copied();
        if let Some(next) = next.and_then(|next| self.spare.remove(&next)) {
            self.changed.push(next.peer.node);
            self.members.insert(next.peer.node, next);
        }
    }

    /// A run has refuted its death under a new identity.
    pub(super) fn renamed(&mut self, identity: &Identity) {
        if identity.rejoins > 0
            && (self.contains(&identity.peer) || self.spare.contains_key(&identity.peer))
        {
            self.rejoins.insert(identity.peer, identity.rejoins);
        }
    }

    pub(super) fn contains(&self, peer: &Peer) -> bool {
        self.members.get(&peer.node).is_some_and(|member| member.peer == *peer)
    }

    /// The identity under which foca knows a member.
    pub(super) fn identity(&self, peer: &Peer) -> Option<Identity> {
        let addr = self.members.get(&peer.node).filter(|member| member.peer == *peer)?.addr.clone();
        Some(Identity { peer: *peer, rejoins: self.rejoins.get(peer).copied().unwrap_or(0), addr })
    }
}

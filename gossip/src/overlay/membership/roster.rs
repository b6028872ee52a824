//! The set of live members, updated incrementally from foca's notifications.

use std::collections::BTreeMap;

use super::Member;
use crate::types::address::Address;
use crate::types::id::{NodeId, Peer};
use crate::types::identity::Identity;

#[derive(Default)]
pub(super) struct Roster {
    /// The latest boot of each other node.
    pub(super) members: BTreeMap<NodeId, Member>,
    /// Peers that foca considers alive but that are not members: earlier boots that are not yet declared
    /// down, and nodes beyond the member limit.
    pub(super) spare: BTreeMap<Peer, Member>,
    /// Nonzero values of [`Identity::rejoins`].
    rejoins: BTreeMap<Peer, u32>,
    /// The nodes whose entry in `members` has changed.
    pub(super) changed: Vec<NodeId>,
}

impl Roster {
    /// Records that a peer is alive. Returns false if it would exceed `members_max`.
    pub(super) fn mark_up(&mut self, identity: Identity, own: NodeId, members_max: usize) -> bool {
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

    /// Removes a failed peer, and promotes another boot of its node or a node that exceeded the limit.
    pub(super) fn mark_down(&mut self, peer: Peer, own: NodeId) {
        self.rejoins.remove(&peer);
        if self.spare.remove(&peer).is_some()
            || self.members.get(&peer.node).is_none_or(|one| one.peer != peer)
        {
            return;
        }
        self.members.remove(&peer.node);
        self.changed.push(peer.node);
        let is_eligible =
            |spare: &&Peer| spare.node != own && !self.members.contains_key(&spare.node);
        let next = self
            .spare
            .keys()
            .filter(is_eligible)
            .max_by_key(|spare| (spare.node == peer.node, **spare))
            .copied();
        if let Some(next) = next.and_then(|next| self.spare.remove(&next)) {
            self.changed.push(next.peer.node);
            self.members.insert(next.peer.node, next);
        }
    }

    /// Records the new identity of a peer that rejoined after being declared down.
    pub(super) fn on_rejoined(&mut self, identity: &Identity) {
        if identity.rejoins > 0
            && (self.contains(&identity.peer) || self.spare.contains_key(&identity.peer))
        {
            self.rejoins.insert(identity.peer, identity.rejoins);
        }
    }

    /// Returns the member that advertises `addr`. O(members).
    pub(super) fn at(&self, addr: &Address) -> Option<Peer> {
        self.members.values().find(|member| member.addr == *addr).map(|member| member.peer)
    }

    pub(super) fn get(&self, peer: &Peer) -> Option<&Member> {
        self.members.get(&peer.node).filter(|member| member.peer == *peer)
    }

    pub(super) fn contains(&self, peer: &Peer) -> bool {
        self.get(peer).is_some()
    }

    pub(super) fn identity(&self, peer: &Peer) -> Option<Identity> {
        let addr = self.get(peer).or_else(|| self.spare.get(peer))?.addr.clone();
        Some(Identity { peer: *peer, rejoins: self.rejoins.get(peer).copied().unwrap_or(0), addr })
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self, own: NodeId, members_max: usize) {
        assert!(self.members.len() <= members_max, "{} members", self.members.len());
        assert!(!self.members.contains_key(&own), "this node is among the others");
        for peer in self.spare.keys() {
            let member = self.members.get(&peer.node);
            let is_earlier = member.is_none_or(|member| peer.boot < member.peer.boot);
            assert!(is_earlier, "{peer:?} is spare, but no older than its node's member");
        }
        for peer in self.rejoins.keys() {
            assert!(self.identity(peer).is_some(), "{peer:?} is down, but has a rejoin count");
        }
    }
}

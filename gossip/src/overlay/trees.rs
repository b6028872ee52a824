//! Broadcast trees: one spanning tree of links per originating node.
//!
//! Plumtree (Leitão, Pereira, Rodrigues: *Epidemic Broadcast Trees*, SRDS 2007) shares one tree among all
//! nodes. Across regions that adds a detour for every sender except the root, so here each origin has its own
//! tree, formed by the links that delivered its messages first. A node that receives a duplicate prunes that
//! peer for this origin. Heartbeats act as IHave messages: they quickly reveal what a broken tree failed to
//! deliver, and the peer that repairs it is grafted onto the tree.

use std::collections::{BTreeMap, BTreeSet};

use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::Body;
use crate::wire::tree::Kind;

/// Maximum number of origins tracked per link (64 KB). When full, the set is cleared and relearned, because
/// most of its nodes have left permanently.
const ORIGINS_MAX: usize = 4_096;
/// Maximum number of origins in a [`Body::GraftOrPrune`], so that it fits a frame.
const FRAME_ORIGINS_MAX: usize = 2_048;

/// The Plumtree state of one link.
#[derive(Debug, Default)]
struct Link {
    /// Origins for which the peer has pruned this link.
    lazy: BTreeSet<NodeId>,
    /// Origins for which the peer has grafted this link.
    grafted: BTreeSet<NodeId>,
    /// Origins for which this node has pruned the link.
    pruned: BTreeSet<NodeId>,
}

/// This node's view of all broadcast trees.
#[derive(Debug)]
pub(crate) struct Trees {
    kind: Kind,
    own: NodeId,
    /// One entry per open connection.
    links: BTreeMap<Peer, Link>,
    /// For each origin, the peer that delivers its messages first.
    parents: BTreeMap<NodeId, Peer>,
    /// Unsent grafts (`true`) and prunes (`false`), by peer.
    changes: BTreeMap<(Peer, bool), BTreeSet<NodeId>>,
}

impl Trees {
    pub(crate) fn new(kind: Kind, own: NodeId) -> Trees {
        Trees {
            kind,
            own,
            links: BTreeMap::new(),
            parents: BTreeMap::new(),
            changes: BTreeMap::new(),
        }
    }

    /// Adds a link, initially eager in both directions.
    pub(crate) fn connected(&mut self, peer: Peer) {
        self.links.insert(peer, Link::default());
    }

    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.links.remove(peer);
        self.changes.retain(|(to, _), _| to != peer);
        self.remove_parent(peer);
    }

    /// Handles a peer that stopped pushing: grafts all pruned links for the origins that it delivered.
    pub(crate) fn remove_parent(&mut self, peer: &Peer) {
        self.retain_parents(|parent| parent != peer);
    }

    /// Like [`Self::remove_parent`], for every failed parent. The connection to a powered-off host stays open for
    /// another minute.
    pub(crate) fn retain_parents(&mut self, is_alive: impl Fn(&Peer) -> bool) {
        let orphans: BTreeSet<NodeId> = self
            .parents
            .extract_if(.., |_, parent| !is_alive(parent))
            .map(|(node, _)| node)
            .collect();
        if orphans.is_empty() {
            return;
        }
        for (to, link) in &mut self.links {
            let grafts = link.pruned.extract_if(.., |node| orphans.contains(node));
            for node in grafts {
                queue_change(&mut self.changes, *to, node, true);
            }
        }
    }

    /// Returns whether messages from `origin` are pushed to `peer`.
    pub(crate) fn is_eager(&self, peer: &Peer, origin: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| !link.lazy.contains(origin))
    }

    pub(crate) fn grafted_peers(&self) -> impl Iterator<Item = Peer> {
        self.links.iter().filter(|(_, link)| !link.grafted.is_empty()).map(|(peer, _)| *peer)
    }

    pub(crate) fn is_grafted(&self, peer: &Peer, origin: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| link.grafted.contains(origin))
    }

    pub(crate) fn parent(&self, origin: &NodeId) -> Option<Peer> {
        self.parents.get(origin).copied()
    }

    /// Makes `from` the parent for `origin`, because it delivered a message first.
    pub(crate) fn on_first_delivery(&mut self, origin: NodeId, from: Peer) {
        if origin == self.own {
            return;
        }
        let Some(link) = self.links.get_mut(&from) else { return };
        if link.pruned.remove(&origin) {
            queue_change(&mut self.changes, from, origin, true);
        }
        if self.parents.len() >= ORIGINS_MAX && !self.parents.contains_key(&origin) {
            self.parents.clear();
        }
        self.parents.insert(origin, from);
    }

    /// Prunes the link that delivered a duplicate, if `origin` has another parent or is this node.
    pub(crate) fn on_duplicate(&mut self, origin: NodeId, from: Peer) {
        let has_other = self.parents.get(&origin).is_some_and(|parent| *parent != from);
        let is_late = has_other || origin == self.own;
        let Some(link) = self.links.get_mut(&from).filter(|_| is_late) else { return };
        if insert_bounded(&mut link.pruned, origin) {
            queue_change(&mut self.changes, from, origin, false);
        }
    }

    /// Grafts a peer that had messages which the tree of `origin` failed to deliver. The next duplicate
    /// prunes the slower link.
    pub(crate) fn graft(&mut self, origin: NodeId, peer: Peer) {
        if self.parents.get(&origin) == Some(&peer) {
            return;
        }
        if let Some(link) = self.links.get_mut(&peer) {
            link.pruned.remove(&origin);
            queue_change(&mut self.changes, peer, origin, true);
        }
    }

    /// Applies a peer's graft (`eager`) or prune.
    pub(crate) fn on_graft_or_prune(&mut self, from: &Peer, origins: &[NodeId], eager: bool) {
        let Some(link) = self.links.get_mut(from) else { return };
        for origin in origins {
            let (add_to, remove_from) = match eager {
                true => (&mut link.grafted, &mut link.lazy),
                false => (&mut link.lazy, &mut link.grafted),
            };
            remove_from.remove(origin);
            insert_bounded(add_to, *origin);
        }
    }

    /// Sends the queued grafts and prunes.
    pub(crate) fn flush(&mut self, fx: &mut Effects<'_>) {
        let kind = self.kind;
        while let Some(((to, eager), origins)) = self.changes.pop_first() {
            let origins: Vec<NodeId> = origins.into_iter().collect();
            for origins in origins.chunks(FRAME_ORIGINS_MAX) {
                let body = Body::GraftOrPrune { kind, eager, origins: origins.to_vec() };
                fx.send(to, body, Class::Event);
            }
        }
    }
}

/// Inserts `node`, clearing the set first if it is full. Returns whether the node is new.
fn insert_bounded(nodes: &mut BTreeSet<NodeId>, node: NodeId) -> bool {
    if nodes.len() >= ORIGINS_MAX && !nodes.contains(&node) {
        nodes.clear();
    }
    nodes.insert(node)
}

/// Queues a graft or prune, and cancels its queued opposite.
fn queue_change(
    changes: &mut BTreeMap<(Peer, bool), BTreeSet<NodeId>>,
    to: Peer,
    origin: NodeId,
    eager: bool,
) {
    if let Some(opposite) = changes.get_mut(&(to, !eager)) {
        opposite.remove(&origin);
    }
    changes.entry((to, eager)).or_default().insert(origin);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::effects::TestEnv;
    use crate::interface::output::Output;
    use crate::types::time::Time;

    fn peer(n: u8) -> Peer {
        Peer { node: NodeId([n; 16]), boot: 1 }
    }

    /// Flushes grafts and prunes, and returns them as (recipient, is a graft, origins).
    fn drain_sent(trees: &mut Trees, env: &mut TestEnv) -> Vec<(u8, bool, Vec<u8>)> {
        trees.flush(&mut env.fx(Time::ZERO));
        let sent = env.out.drain(..).filter_map(|output| match output {
            Output::Send { to, frame, .. } => match frame.body {
                Body::GraftOrPrune { eager, origins, .. } => {
                    Some((to.node.0[0], eager, origins.iter().map(|node| node.0[0]).collect()))
                }
                _ => None,
            },
            _ => None,
        });
        sent.collect()
    }

    #[test]
    fn duplicate_links_are_pruned_until_parent_disconnects() {
        let (mut trees, mut env) = (Trees::new(Kind::Updates, peer(9).node), TestEnv::new());
        let (own, origin) = (peer(9).node, peer(7).node);
        [1, 2, 3].into_iter().for_each(|n| trees.connected(peer(n)));
        trees.on_first_delivery(origin, peer(1));
        for n in [2, 3, 2] {
            trees.on_duplicate(origin, peer(n));
        }
        assert_eq!(drain_sent(&mut trees, &mut env), [(2, false, vec![7]), (3, false, vec![7])]);
        // A node's own messages are always duplicates.
        trees.on_duplicate(own, peer(1));
        assert_eq!(drain_sent(&mut trees, &mut env), [(1, false, vec![9])]);
        trees.disconnected(&peer(1));
        assert_eq!(drain_sent(&mut trees, &mut env), [(2, true, vec![7]), (3, true, vec![7])]);
        // A disconnected peer cannot become a parent.
        trees.on_first_delivery(origin, peer(1));
        trees.on_duplicate(origin, peer(2));
        assert_eq!(drain_sent(&mut trees, &mut env), []);
    }

    #[test]
    fn repairing_peer_is_grafted() {
        let (mut trees, mut env) = (Trees::new(Kind::Updates, peer(9).node), TestEnv::new());
        let origin = peer(7).node;
        [1, 2, 3, 4].into_iter().for_each(|n| trees.connected(peer(n)));
        trees.on_first_delivery(origin, peer(1));
        [2, 3].into_iter().for_each(|n| trees.on_duplicate(origin, peer(n)));
        drain_sent(&mut trees, &mut env);
        trees.graft(origin, peer(1));
        assert_eq!(drain_sent(&mut trees, &mut env), [], "the parent was only late");
        trees.graft(origin, peer(3));
        assert_eq!(drain_sent(&mut trees, &mut env), [(3, true, vec![7])]);
        // Peer 4 was never pruned, but does not push to this node without a graft.
        trees.graft(origin, peer(4));
        assert_eq!(drain_sent(&mut trees, &mut env), [(4, true, vec![7])]);
    }

    #[test]
    fn graft_and_prune_control_eager_push() {
        let mut trees = Trees::new(Kind::Updates, peer(9).node);
        trees.connected(peer(1));
        trees.on_graft_or_prune(&peer(1), &[peer(7).node], false);
        trees.connected(peer(2));
        let is_eager = |trees: &Trees, n| trees.is_eager(&peer(n), &peer(7).node);
        assert!(!is_eager(&trees, 1) && is_eager(&trees, 2) && !is_eager(&trees, 3));
        assert!(trees.grafted_peers().next().is_none());
        trees.on_graft_or_prune(&peer(1), &[peer(7).node], true);
        assert!(is_eager(&trees, 1) && trees.grafted_peers().eq([peer(1)]));
        assert!(
            trees.is_grafted(&peer(1), &peer(7).node) && !trees.is_grafted(&peer(1), &peer(8).node)
        );
    }

    #[test]
    fn tracked_origins_are_bounded() {
        let (mut trees, mut env) = (Trees::new(Kind::Updates, peer(9).node), TestEnv::new());
        [1, 2].into_iter().for_each(|n| trees.connected(peer(n)));
        for n in 0..3 * u32::try_from(ORIGINS_MAX).unwrap() {
            let mut origin = NodeId([7; 16]);
            origin.0[..4].copy_from_slice(&n.to_be_bytes());
            trees.on_first_delivery(origin, peer(1));
            trees.on_duplicate(origin, peer(2));
            trees.flush(&mut env.fx(Time::ZERO));
            assert_eq!(env.out.drain(..).count(), 1, "the slower link is pruned");
            trees.on_graft_or_prune(&peer(1), &[origin], false);
            assert!(!trees.is_eager(&peer(1), &origin));
        }
        let link = &trees.links[&peer(2)];
        assert!(trees.parents.len() <= ORIGINS_MAX && link.pruned.len() <= ORIGINS_MAX);
    }
}

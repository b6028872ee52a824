//! Broadcast trees: one spanning tree of links per originating node.
//!
//! Plumtree (Leitão, Pereira, Rodrigues: *Epidemic Broadcast Trees*, SRDS 2007) shares one tree among
//! all nodes. Across regions that adds a detour for every sender except the root, so here each origin
//! has its own tree: the links over which its first messages arrived first. A node that receives a
//! duplicate prunes that peer for this origin. Pulses serve as the lazy links: they quickly reveal what
//! a broken tree failed to deliver, and the peer that repairs it is grafted onto the tree.

use std::collections::{BTreeMap, BTreeSet};

use crate::frame::Body;
use crate::fx::Fx;
use crate::id::{NodeId, Peer};
use crate::output::Class;
use crate::tree::Kind;

/// Most nodes whose trees are remembered for a link: 64 KB. When there are more all are forgotten, and
/// learned anew: most of them are gone for good.
const ORIGINS_MAX: usize = 4_096;
/// Most nodes in one [`Body::Branch`], so that it fits a frame.
const NAMED_MAX: usize = 2_048;

/// One end of a link.
#[derive(Debug, Default)]
struct Link {
    /// Whose news the peer has sooner from others.
    unwanted: BTreeSet<NodeId>,
    /// Whose news it asked for.
    asked: BTreeSet<NodeId>,
    /// Whose news we told it to leave out.
    refused: BTreeSet<NodeId>,
}

/// The part of all trees that a node sees.
#[derive(Debug)]
pub(crate) struct Trees {
    kind: Kind,
    own: NodeId,
    /// Of every connection that stands.
    links: BTreeMap<Peer, Link>,
    /// From whom a node's news come first.
    parents: BTreeMap<NodeId, Peer>,
    /// What peers are to be told: whose news to send or to leave out.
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

    /// A link to a peer stands: neither side has refused anything.
    pub(crate) fn connected(&mut self, peer: Peer) {
        self.links.insert(peer, Link::default());
    }

    /// A link ended.
    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.links.remove(peer);
        self.changes.retain(|(to, _), _| to != peer);
        self.unfed(peer);
    }

    /// A peer sends no news any more: those that came by it are wanted from all others again.
    pub(crate) fn unfed(&mut self, peer: &Peer) {
        self.keep_parents(|parent| parent != peer);
    }

    /// The same for every peer that is not alive: the link to a host without power stands for another minute.
    pub(crate) fn keep_parents(&mut self, is_alive: impl Fn(&Peer) -> bool) {
        let orphans: BTreeSet<NodeId> = self
            .parents
            .extract_if(.., |_, parent| !is_alive(parent))
            .map(|(node, _)| node)
            .collect();
        if orphans.is_empty() {
            return;
        }
        for (to, link) in &mut self.links {
            let wanted = link.refused.extract_if(.., |node| orphans.contains(node));
            for node in wanted {
                change(&mut self.changes, *to, node, true);
            }
        }
    }

    /// Whether the news of `origin` go to a peer.
    pub(crate) fn wants(&self, peer: &Peer, origin: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| !link.unwanted.contains(origin))
    }

    /// Peers that asked for somebody's news.
    pub(crate) fn asking(&self) -> impl Iterator<Item = Peer> {
        self.links.iter().filter(|(_, link)| !link.asked.is_empty()).map(|(peer, _)| *peer)
    }

    /// Whether a peer asked for the news of `origin`.
    pub(crate) fn asks(&self, peer: &Peer, origin: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| link.asked.contains(origin))
    }

    /// From whom the news of `origin` come first.
    pub(crate) fn parent(&self, origin: &NodeId) -> Option<Peer> {
        self.parents.get(origin).copied()
    }

    /// News of `origin` came, from this peer first.
    pub(crate) fn first(&mut self, origin: NodeId, from: Peer) {
        if origin == self.own {
            return;
        }
        let Some(link) = self.links.get_mut(&from) else { return };
        if link.refused.remove(&origin) {
            change(&mut self.changes, from, origin, true);
        }
        if self.parents.len() >= ORIGINS_MAX && !self.parents.contains_key(&origin) {
            self.parents.clear();
        }
        self.parents.insert(origin, from);
    }

    /// The same news came again, from this peer.
    pub(crate) fn again(&mut self, origin: NodeId, from: Peer) {
        let has_other = self.parents.get(&origin).is_some_and(|parent| *parent != from);
        let is_late = has_other || origin == self.own;
        let Some(link) = self.links.get_mut(&from).filter(|_| is_late) else { return };
        if note(&mut link.refused, origin) {
            change(&mut self.changes, from, origin, false);
        }
    }

    /// A tree did not bring news of `origin`; this peer had them. The next ones come from it as well, and
    /// whoever is later is left out.
    pub(crate) fn missed(&mut self, origin: NodeId, by: Peer) {
        if self.parents.get(&origin) == Some(&by) {
            return;
        }
        if let Some(link) = self.links.get_mut(&by) {
            link.refused.remove(&origin);
            change(&mut self.changes, by, origin, true);
        }
    }

    /// A peer says whose news it wants, or does not.
    pub(crate) fn told(&mut self, from: &Peer, origins: &[NodeId], wanted: bool) {
        let Some(link) = self.links.get_mut(from) else { return };
        for origin in origins {
            let (now, before) = match wanted {
                true => (&mut link.asked, &mut link.unwanted),
                false => (&mut link.unwanted, &mut link.asked),
            };
            before.remove(origin);
            note(now, *origin);
        }
    }

    /// Tells peers what changed.
    pub(crate) fn tell(&mut self, fx: &mut Fx<'_>) {
        let kind = self.kind;
        while let Some(((to, wanted), origins)) = self.changes.pop_first() {
            let origins: Vec<NodeId> = origins.into_iter().collect();
            for origins in origins.chunks(NAMED_MAX) {
                let body = Body::Branch { kind, wanted, origins: origins.to_vec() };
                fx.send(to, body, Class::Event);
            }
        }
    }
}

/// Whether it is new.
fn note(nodes: &mut BTreeSet<NodeId>, node: NodeId) -> bool {
    if nodes.len() >= ORIGINS_MAX && !nodes.contains(&node) {
        nodes.clear();
    }
    nodes.insert(node)
}

/// The last word on a node counts.
fn change(
    changes: &mut BTreeMap<(Peer, bool), BTreeSet<NodeId>>,
    to: Peer,
    origin: NodeId,
    wanted: bool,
) {
    if let Some(contrary) = changes.get_mut(&(to, !wanted)) {
        contrary.remove(&origin);
    }
    changes.entry((to, wanted)).or_default().insert(origin);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fx::Surroundings;
    use crate::output::Output;
    use crate::time::Time;

    fn peer(n: u8) -> Peer {
        Peer { node: NodeId([n; 16]), boot: 1 }
    }

    /// To whom, whether wanted, whose news.
    fn told(trees: &mut Trees, around: &mut Surroundings) -> Vec<(u8, bool, Vec<u8>)> {
        trees.tell(&mut around.fx(Time::ZERO));
        let sent = around.out.drain(..).filter_map(|output| match output {
            Output::Send { to, frame, .. } => match frame.body {
                Body::Branch { wanted, origins, .. } => {
                    Some((to.node.0[0], wanted, origins.iter().map(|node| node.0[0]).collect()))
                }
                _ => None,
            },
            _ => None,
        });
        sent.collect()
    }

    #[test]
    fn who_is_later_is_left_out_until_the_first_one_is_gone() {
        let (mut trees, mut around) = (Trees::new(Kind::News, peer(9).node), Surroundings::new());
        let (own, origin) = (peer(9).node, peer(7).node);
        [1, 2, 3].into_iter().for_each(|n| trees.connected(peer(n)));
        trees.first(origin, peer(1));
        for n in [2, 3, 2] {
            trees.again(origin, peer(n));
        }
        assert_eq!(told(&mut trees, &mut around), [(2, false, vec![7]), (3, false, vec![7])]);
        // Its own news never come first from others.
        trees.again(own, peer(1));
        assert_eq!(told(&mut trees, &mut around), [(1, false, vec![9])]);
        trees.disconnected(&peer(1));
        assert_eq!(told(&mut trees, &mut around), [(2, true, vec![7]), (3, true, vec![7])]);
        // Nothing new comes over a link that ended.
        trees.first(origin, peer(1));
        trees.again(origin, peer(2));
        assert_eq!(told(&mut trees, &mut around), []);
    }

    #[test]
    fn whoever_mends_a_broken_tree_becomes_a_part_of_it() {
        let (mut trees, mut around) = (Trees::new(Kind::News, peer(9).node), Surroundings::new());
        let origin = peer(7).node;
        [1, 2, 3, 4].into_iter().for_each(|n| trees.connected(peer(n)));
        trees.first(origin, peer(1));
        [2, 3].into_iter().for_each(|n| trees.again(origin, peer(n)));
        told(&mut trees, &mut around);
        trees.missed(origin, peer(1));
        assert_eq!(told(&mut trees, &mut around), [], "the first one was only late");
        trees.missed(origin, peer(3));
        assert_eq!(told(&mut trees, &mut around), [(3, true, vec![7])]);
        // This one never sends us anything by itself.
        trees.missed(origin, peer(4));
        assert_eq!(told(&mut trees, &mut around), [(4, true, vec![7])]);
    }

    #[test]
    fn a_peer_gets_what_it_wants() {
        let mut trees = Trees::new(Kind::News, peer(9).node);
        trees.connected(peer(1));
        trees.told(&peer(1), &[peer(7).node], false);
        trees.connected(peer(2));
        let wants = |trees: &Trees, n| trees.wants(&peer(n), &peer(7).node);
        assert!(!wants(&trees, 1) && wants(&trees, 2) && !wants(&trees, 3));
        assert!(trees.asking().next().is_none());
        trees.told(&peer(1), &[peer(7).node], true);
        assert!(wants(&trees, 1) && trees.asking().eq([peer(1)]));
        assert!(trees.asks(&peer(1), &peer(7).node) && !trees.asks(&peer(1), &peer(8).node));
    }

    #[test]
    fn nodes_that_are_long_gone_leave_room_for_others() {
        let (mut trees, mut around) = (Trees::new(Kind::News, peer(9).node), Surroundings::new());
        [1, 2].into_iter().for_each(|n| trees.connected(peer(n)));
        for n in 0..3 * u32::try_from(ORIGINS_MAX).unwrap() {
            let mut origin = NodeId([7; 16]);
            origin.0[..4].copy_from_slice(&n.to_be_bytes());
            trees.first(origin, peer(1));
            trees.again(origin, peer(2));
            trees.tell(&mut around.fx(Time::ZERO));
            assert_eq!(around.out.drain(..).count(), 1, "the later one is left out");
            trees.told(&peer(1), &[origin], false);
            assert!(!trees.wants(&peer(1), &origin));
        }
        let link = &trees.links[&peer(2)];
        assert!(trees.parents.len() <= ORIGINS_MAX && link.refused.len() <= ORIGINS_MAX);
    }
}

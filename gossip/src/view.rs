//! The active view: the few peers that we keep a connection to and push to.
//!
//! Ring neighbours by node id on both sides keep the graph of all views connected; random ones keep
//! its diameter at about log n (HyParView, Leitão et al., DSN 2007, keeps its view random alone and
//! repairs connectivity by shuffles). All but [`FAR`] of the random peers are replaced by nearer
//! members, one at a time, so that updates cross a region in few hops.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::address::Address;
use crate::fx::{Due, Fx};
use crate::id::{NodeId, Peer};
use crate::member::Member;
use crate::membership::ring;
use crate::output::Output;
use crate::time::Time;

/// Random peers that stay however far they are: the ways to other regions.
const FAR: usize = 2;
/// Shortest pause between two changes for a nearer peer.
const NEARER_EVERY: Duration = Duration::from_secs(5);
/// A shorter way than this is near enough. What a busy machine takes to answer is less, too.
const NEAR: Duration = Duration::from_millis(20);

#[derive(Debug)]
struct Link {
    addr: Address,
    up: bool,
    /// When it was opened last.
    since: Time,
    failures: u32,
    redialling: bool,
}

/// Peers of the view and the connections that stand.
#[derive(Debug, Default)]
pub(crate) struct View {
    peers: BTreeMap<Peer, Link>,
    /// Every connection that stands, also those of peers outside the view.
    open: BTreeSet<Peer>,
    /// How long members took to answer on a new connection.
    round_trips: BTreeMap<Peer, Duration>,
    /// When a peer gave way to a nearer one.
    nearer_at: Time,
}

impl View {
    /// Fits the view to the members. Returns peers that joined it over a connection that stands.
    pub(crate) fn update(
        &mut self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) -> Vec<Peer> {
        let max = fx.config.active_view_max.max(2);
        let stays = |peer: &Peer, link: &Link| {
            members.get(&peer.node).is_some_and(|m| m.peer == *peer && m.addr == link.addr)
        };
        // Not at every change: in an autoscaled fleet there is one a second.
        if self.round_trips.len() > members.len() {
            self.round_trips
                .retain(|peer, _| members.get(&peer.node).is_some_and(|m| m.peer == *peer));
        }
        let gone: Vec<_> =
            self.peers.iter().filter(|(p, link)| !stays(p, link)).map(|(p, _)| *p).collect();
        for peer in gone {
            self.drop_peer(peer, fx);
        }
        let ring = ring(own, members);
        let mut joined = Vec::new();
        for member in &ring {
            joined.extend(self.add(member, fx));
        }
        while self.peers.len() > max {
            let spare = |peer: &&Peer| ring.iter().all(|member| member.peer != **peer);
            let spare: Vec<_> = self.peers.keys().filter(spare).copied().collect();
            let Some(peer) = spare.get(fx.pick(spare.len())) else { break };
            self.drop_peer(*peer, fx);
        }
        if self.peers.len() < max {
            let outside = members.values().filter(|m| !self.peers.contains_key(&m.peer));
            let mut rest: Vec<&Member> = outside.collect();
            while self.peers.len() < max && !rest.is_empty() {
                let member = rest.swap_remove(fx.pick(rest.len()));
                joined.extend(self.add(member, fx));
            }
        }
        joined
    }

    /// A peer answered on a new connection.
    pub(crate) fn measured(&mut self, peer: Peer, round_trip: Duration) {
        self.round_trips.insert(peer, round_trip);
    }

    /// Takes a nearer member in place of a far one, if there is one. Returns it when its connection stands.
    pub(crate) fn nearer(
        &mut self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) -> Option<Peer> {
        if fx.now.since(self.nearer_at) < NEARER_EVERY {
            return None;
        }
        let (here, farthest) = self.too_far(own, members)?;
        let member = |peer: &Peer| members.get(&peer.node).filter(|member| member.peer == *peer);
        let others = self
            .round_trips
            .iter()
            .filter(|(peer, there)| **there < here / 2 && !self.peers.contains_key(peer));
        let others = others.filter_map(|(peer, there)| Some((member(peer)?, *there)));
        let (near, _) = others.min_by_key(|(_, there)| *there)?;
        self.nearer_at = fx.now;
        self.drop_peer(farthest, fx);
        self.add(near, fx)
    }

    /// The peer that would give way to a nearer member, and its round trip.
    pub(crate) fn too_far(
        &self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
    ) -> Option<(Duration, Peer)> {
        let ring = ring(own, members);
        let at_random = |peer: &&Peer| ring.iter().all(|member| member.peer != **peer);
        let measured = |peer: &Peer| Some((*self.round_trips.get(peer)?, *peer));
        let mut far: Vec<_> = self.peers.keys().filter(at_random).filter_map(measured).collect();
        far.sort_unstable_by(|one, other| other.cmp(one));
        far.get(FAR).copied().filter(|(round_trip, _)| *round_trip >= NEAR)
    }

    /// Whether it is known how far a member is.
    pub(crate) fn has_measured(&self, peer: &Peer) -> bool {
        self.round_trips.contains_key(peer)
    }

    fn add(&mut self, member: &Member, fx: &mut Fx<'_>) -> Option<Peer> {
        let (peer, addr) = (member.peer, member.addr.clone());
        if self.peers.contains_key(&peer) {
            return None;
        }
        let up = self.open.contains(&peer);
        fx.out.push(Output::Connect { peer, addr: addr.clone() });
        let link = Link { addr, up, since: fx.now, failures: 0, redialling: false };
        self.peers.insert(peer, link);
        up.then_some(peer)
    }

    fn drop_peer(&mut self, peer: Peer, fx: &mut Fx<'_>) {
        self.peers.remove(&peer);
        fx.out.push(Output::Disconnect { peer });
    }

    /// A connection stands. Returns whether it is one of the view's.
    pub(crate) fn connected(&mut self, peer: Peer, now: Time) -> bool {
        self.open.insert(peer);
        match self.peers.get_mut(&peer) {
            Some(link) => {
                (link.up, link.since) = (true, now);
                true
            }
            None => false,
        }
    }

    /// A connection ended or could not be opened: it is opened again after a pause that doubles
    /// with each failure.
    pub(crate) fn disconnected(&mut self, peer: Peer, fx: &mut Fx<'_>) {
        self.open.remove(&peer);
        let Some(link) = self.peers.get_mut(&peer) else { return };
        // One that stood starts over: connections that are killed come back at once.
        link.failures = if link.up { 0 } else { link.failures.saturating_add(1) };
        link.up = false;
        if !link.redialling {
            link.redialling = true;
            let doubled = 2_u32.saturating_pow(link.failures.min(20));
            let after = fx.config.redial_min.saturating_mul(doubled).min(fx.config.redial_max);
            let after = fx.jitter(after, 2);
            fx.arm(after, Due::Redial(peer));
        }
    }

    /// The pause before a connection is opened again is over.
    pub(crate) fn redial(&mut self, peer: Peer, fx: &mut Fx<'_>) {
        if let Some(link) = self.peers.get_mut(&peer) {
            link.redialling = false;
            if !link.up {
                fx.out.push(Output::Connect { peer, addr: link.addr.clone() });
            }
        }
    }

    /// Whether the peer is in the view.
    pub(crate) fn contains(&self, peer: &Peer) -> bool {
        self.peers.contains_key(peer)
    }

    /// Peers of the view whose connection stands, in order.
    pub(crate) fn up(&self) -> impl Iterator<Item = Peer> {
        self.peers.iter().filter(|(_, link)| link.up).map(|(peer, _)| *peer)
    }

    /// Those of them that had time to bring what we lack.
    pub(crate) fn up_for(&self, time: Duration, now: Time) -> impl Iterator<Item = Peer> {
        let links = self.peers.iter().filter(move |(_, l)| l.up && now.since(l.since) >= time);
        links.map(|(peer, _)| *peer)
    }

    /// At most `count` of them at random.
    pub(crate) fn some(&self, count: usize, fx: &mut Fx<'_>) -> Vec<Peer> {
        let mut up: Vec<_> = self.up().collect();
        let mut some = Vec::with_capacity(count.min(up.len()));
        while some.len() < count && !up.is_empty() {
            some.push(up.swap_remove(fx.pick(up.len())));
        }
        some
    }

    /// The same, but first the neighbours on the ring: when all nodes choose so, none is left out.
    pub(crate) fn neighbours_first(&self, own: Peer, count: usize, fx: &mut Fx<'_>) -> Vec<Peer> {
        let after = self.up().find(|peer| *peer > own).or(self.up().next());
        let before = self.up().take_while(|peer| *peer < own).last().or(self.up().last());
        let mut chosen = BTreeSet::new();
        let peers = after.into_iter().chain(before).chain(self.some(count, fx));
        peers.filter(|peer| chosen.insert(*peer)).take(count).collect()
    }

    /// Every peer and whether its connection stands, in order.
    pub(crate) fn all(&self) -> Vec<(Member, bool)> {
        let member = |(peer, link): (&Peer, &Link)| {
            (Member { peer: *peer, addr: link.addr.clone() }, link.up)
        };
        self.peers.iter().map(member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_members_take_the_places_of_far_ones_but_for_two() {
        let member = |n: u8| {
            let addr = std::net::SocketAddr::from(([127, 0, 0, n], 7_601)).into();
            (NodeId([n; 16]), Member { peer: Peer { node: NodeId([n; 16]), boot: 1 }, addr })
        };
        let members: BTreeMap<_, _> = (2..=40).map(member).collect();
        let (own, mut view) = (NodeId([1; 16]), View::default());
        let mut around = crate::fx::Surroundings::new();
        view.update(own, &members, &mut around.fx(Time::ZERO));
        for (n, member) in (2..=40).zip(members.values()) {
            let far = Duration::from_millis(if n % 3 == 0 { 10 } else { 130 });
            view.measured(member.peer, far);
        }
        for seconds in 0..100 {
            view.nearer(own, &members, &mut around.fx(Time::from_millis(seconds * 1_000)));
        }
        let near = view.peers.keys().filter(|peer| peer.node.0[0] % 3 == 0).count();
        assert_eq!((view.peers.len(), near), (8, 4), "two neighbours, two far ones, the rest near");
    }

    #[test]
    fn the_ring_closes() {
        let member = |node| {
            let addr = std::net::SocketAddr::from(([127, 0, 0, 1], 7_601)).into();
            (node, Member { peer: Peer { node, boot: 1 }, addr })
        };
        let members: BTreeMap<_, _> = [1, 3, 9].map(|n| member(NodeId([n; 16]))).into();
        let around = |n: u8| -> Vec<u8> {
            ring(NodeId([n; 16]), &members).iter().map(|member| member.peer.node.0[0]).collect()
        };
        for (own, expected) in [(2, vec![3, 1]), (0, vec![1, 9]), (10, vec![1, 9])] {
            assert_eq!(around(own), expected, "neighbours of {own}");
        }
        let one = members.into_iter().take(1).collect();
        assert_eq!(ring(NodeId([5; 16]), &one).len(), 1);
        assert!(ring(NodeId([5; 16]), &BTreeMap::new()).is_empty());
    }
}

//! The active view: the few peers that we keep a connection to and push to.
//!
//! The two ring neighbors by node id keep the overlay connected, and random peers keep its diameter at about
//! log n. (HyParView, Leitão et al., DSN 2007, uses only random peers and repairs connectivity by shuffles.)
//! All but [`DISTANT_PEERS`] of the random peers are gradually replaced by lower-latency members, so that updates cross
//! a region in few hops. A random peer that cannot be dialed is replaced too. Where a ring neighbor cannot be, the
//! [attached](crate::overlay::membership::attachments) peers take its place.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::interface::effects::{Due, Effects};
use crate::interface::output::Output;
use crate::overlay::membership::attachments::Links;
use crate::overlay::membership::{Membership, ring};
use crate::timing::{NEAR_RTT, OPTIMIZE_INTERVAL, UNDIALABLE_FACTOR};
use crate::types::address::Address;
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::types::time::Time;

/// Number of random peers that are kept regardless of latency, as links to other regions.
const DISTANT_PEERS: usize = 2;
/// Number of measured members at which the search for nearer ones ends. Each costs a handshake.
const MEASURED_MAX: usize = 64;
/// Number of failed redials after which a random peer is replaced, although it was connected before.
const REDIALS_MAX: u32 = 8;
/// Number of working links with which a node can wait for the verdict on a ring neighbor.
const OTHER_LINKS_MIN: usize = 2;

#[derive(Debug)]
struct Link {
    addr: Address,
    up: bool,
    was_up: bool,
    /// Time of the latest connect, or else of the addition to the view.
    since: Time,
    failures: u32,
    redialling: bool,
    /// Whether the round-trip time was measured more than once. Load inflates a single sample.
    is_remeasured: bool,
}

/// The active view and all open connections.
#[derive(Debug, Default)]
pub(crate) struct View {
    /// The peers that this node has chosen.
    peers: BTreeMap<Peer, Link>,
    /// The attached peers, which are all connected, each with its address and the time at which it was added.
    attached: BTreeMap<Peer, (Address, Time)>,
    /// All connected peers, including peers outside the view.
    open: BTreeSet<Peer>,
    /// The shortest round-trip times, measured on connect and by probes.
    round_trips: BTreeMap<Peer, Duration>,
    /// Time at which a distant peer was last replaced.
    optimized_at: Time,
}

impl View {
    /// Reconciles the view with `members`. Returns the added peers that are already connected.
    pub(crate) fn update(
        &mut self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) -> Vec<Peer> {
        let max = fx.config.membership.active_view_max.max(2);
        let is_current = |peer: &Peer, link: &Link| {
            members.get(&peer.node).is_some_and(|m| m.peer == *peer && m.addr == link.addr)
        };
        // Prune lazily, because an autoscaled fleet changes every second.
        if self.round_trips.len() > members.len() {
            self.round_trips
                .retain(|peer, _| members.get(&peer.node).is_some_and(|m| m.peer == *peer));
        }
        let stale: Vec<_> =
            self.peers.iter().filter(|(p, link)| !is_current(p, link)).map(|(p, _)| *p).collect();
        for peer in stale {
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

    /// Replaces the attached peers. Returns those that are new to the view.
    pub(crate) fn set_attached<'a>(
        &mut self,
        attached: impl Iterator<Item = &'a Member>,
        now: Time,
    ) -> Vec<Peer> {
        let (mut earlier, mut joined) = (std::mem::take(&mut self.attached), Vec::new());
        for Member { peer, addr } in attached {
            let known = earlier.remove(peer);
            joined.extend((known.is_none() && !self.peers.contains_key(peer)).then_some(*peer));
            self.attached.insert(*peer, known.unwrap_or_else(|| (addr.clone(), now)));
        }
        joined
    }

    pub(crate) fn has_attached(&self) -> bool {
        !self.attached.is_empty()
    }

    /// Returns the state of the links to the ring neighbors.
    ///
    /// A neighbor that has probably died is not a missing link: the other links carry this node until the ring
    /// closes. Otherwise the loss of a tenth of a fleet would attach a fifth of it to the controllers at once.
    pub(crate) fn ring_links(&self, own: NodeId, membership: &Membership) -> Links {
        let has_other_links = self.peers.values().filter(|link| link.up).count() >= OTHER_LINKS_MIN;
        let is_gone = |peer: &Peer, link: &Link| {
            let seems_dead = !membership.answers_indirectly(peer)
                && (link.was_up || membership.has_failed_before(peer, link.since));
            membership.has_left(peer) || seems_dead && has_other_links
        };
        let state = |member: &Member| match self.peers.get(&member.peer) {
            Some(link) if link.up => Links::Complete,
            Some(link) if link.failures > 0 && !is_gone(&member.peer, link) => Links::Missing,
            _ => Links::Unknown,
        };
        ring(own, membership.others()).into_iter().map(state).max().unwrap_or(Links::Complete)
    }

    pub(crate) fn record_rtt(&mut self, peer: Peer, round_trip: Duration) {
        if let Some(link) = self.peers.get_mut(&peer) {
            link.is_remeasured = self.round_trips.contains_key(&peer);
        }
        let shortest = self.round_trips.entry(peer).or_insert(round_trip);
        *shortest = round_trip.min(*shortest);
    }

    /// Replaces a distant peer with a nearer member, if any. Returns the new peer if it is already connected.
    pub(crate) fn optimize(
        &mut self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) -> Option<Peer> {
        if fx.now.since(self.optimized_at) < OPTIMIZE_INTERVAL || fx.is_overloaded() {
            return None;
        }
        let (current_rtt, farthest) = self
            .replacement_candidate(own, members)
            .filter(|(_, peer)| self.is_remeasured(peer))?;
        let member = |peer: &Peer| members.get(&peer.node).filter(|member| member.peer == *peer);
        let others = self
            .round_trips
            .iter()
            .filter(|(peer, rtt)| **rtt < current_rtt / 2 && !self.peers.contains_key(peer));
        let others = others.filter_map(|(peer, rtt)| Some((member(peer)?, *rtt)));
        let (near, _) = others.min_by_key(|(_, rtt)| *rtt)?;
        self.optimized_at = fx.now;
        self.drop_peer(farthest, fx);
        self.add(near, fx)
    }

    /// Returns the peer that a nearer member would replace, and its round-trip time.
    fn replacement_candidate(
        &self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
    ) -> Option<(Duration, Peer)> {
        let ring = ring(own, members);
        let is_random = |peer: &&Peer| ring.iter().all(|member| member.peer != **peer);
        let measured = |peer: &Peer| Some((*self.round_trips.get(peer)?, *peer));
        let mut far: Vec<_> = self.peers.keys().filter(is_random).filter_map(measured).collect();
        far.sort_unstable_by(|one, other| other.cmp(one));
        far.get(DISTANT_PEERS).copied().filter(|(round_trip, _)| *round_trip >= NEAR_RTT)
    }

    /// Returns a near, connected peer in the view, if `peer` is distant.
    pub(crate) fn near_alternative(&self, peer: &Peer) -> Option<Peer> {
        self.round_trips.get(peer).filter(|rtt| **rtt >= 2 * NEAR_RTT)?;
        self.up().find(|near| self.round_trips.get(near).is_some_and(|rtt| *rtt < NEAR_RTT))
    }

    fn is_remeasured(&self, peer: &Peer) -> bool {
        self.peers.get(peer).is_some_and(|link| link.is_remeasured)
    }

    /// Returns the members to probe for their round-trip times: a peer that seems distant, and once that is
    /// confirmed, also a `random` member that might replace it.
    pub(crate) fn to_measure(
        &self,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
        random: Peer,
    ) -> Vec<Peer> {
        let Some((_, distant)) = self.replacement_candidate(own, members) else {
            return Vec::new();
        };
        let mut measured = self.round_trips.keys().filter(|peer| members.contains_key(&peer.node));
        if !self.is_remeasured(&distant) {
            vec![distant]
        } else if !self.round_trips.contains_key(&random)
            && measured.nth(MEASURED_MAX - 1).is_none()
        {
            vec![distant, random]
        } else {
            Vec::new()
        }
    }

    fn add(&mut self, member: &Member, fx: &mut Effects<'_>) -> Option<Peer> {
        let (peer, addr) = (member.peer, member.addr.clone());
        if self.peers.contains_key(&peer) {
            return None;
        }
        let up = self.open.contains(&peer);
        fx.out.push(Output::Connect { peer, addr: addr.clone() });
        let link = Link {
            addr,
            up,
            was_up: up,
            since: fx.now,
            failures: 0,
            redialling: false,
            is_remeasured: false,
        };
        self.peers.insert(peer, link);
        up.then_some(peer)
    }

    fn drop_peer(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        self.peers.remove(&peer);
        fx.out.push(Output::Disconnect { peer });
    }

    /// Records an open connection. Returns whether the peer is in the view.
    pub(crate) fn connected(&mut self, peer: Peer, now: Time) -> bool {
        self.open.insert(peer);
        match self.peers.get_mut(&peer) {
            Some(link) => {
                (link.up, link.was_up, link.since) = (true, true, now);
                true
            }
            None => false,
        }
    }

    /// Handles a closed or failed connection, and schedules a redial with exponential backoff.
    pub(crate) fn disconnected(
        &mut self,
        peer: Peer,
        membership: &Membership,
        fx: &mut Effects<'_>,
    ) {
        self.open.remove(&peer);
        self.attached.remove(&peer);
        let Some(link) = self.peers.get_mut(&peer) else { return };
        // An established connection resets the backoff, so that it reconnects quickly.
        link.failures = if link.up { 0 } else { link.failures.saturating_add(1) };
        link.up = false;
        if !link.redialling {
            link.redialling = true;
            let config = &fx.config.membership;
            let factor = if membership.has_indirect_members() { UNDIALABLE_FACTOR } else { 1 };
            let after =
                config.redial_min.saturating_mul(2_u32.saturating_pow(link.failures.min(20)));
            let after = fx.jitter(fx.stretch(after.min(config.redial_max * factor)), 2);
            fx.arm(after, Due::Redial(peer));
        }
    }

    /// Dials a peer again, or another member in place of a random peer that cannot be dialed. Returns that member
    /// if it is already connected.
    pub(crate) fn redial(
        &mut self,
        peer: Peer,
        own: NodeId,
        members: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) -> Option<Peer> {
        let link = self.peers.get_mut(&peer)?;
        link.redialling = false;
        let Link { up: false, was_up, failures, .. } = *link else { return None };
        let addr = link.addr.clone();
        let is_spare = (!was_up || failures >= REDIALS_MAX)
            && ring(own, members).iter().all(|neighbor| neighbor.peer != peer);
        let outside = members.values().filter(|member| !self.peers.contains_key(&member.peer));
        let outside: Vec<&Member> = if is_spare { outside.collect() } else { Vec::new() };
        let Some(other) = outside.get(fx.pick(outside.len())) else {
            fx.out.push(Output::Connect { peer, addr });
            return None;
        };
        self.drop_peer(peer, fx);
        let joined = self.add(other, fx);
        // The backoff continues, because most members may be just as unreachable.
        self.peers.entry(other.peer).and_modify(|link| link.failures = failures);
        joined
    }

    pub(crate) fn contains(&self, peer: &Peer) -> bool {
        self.peers.contains_key(peer) || self.attached.contains_key(peer)
    }

    /// Returns whether this node has chosen a peer itself, which then gets its share of the heartbeats.
    pub(crate) fn has_chosen(&self, peer: &Peer) -> bool {
        self.peers.contains_key(peer)
    }

    /// Returns the connected peers in the view, each with the time since which it is.
    fn up_since(&self) -> impl Iterator<Item = (Peer, Time)> {
        let chosen = self.peers.iter().filter(|(_, link)| link.up);
        let attached = self.attached.iter().filter(|(peer, _)| !self.peers.contains_key(peer));
        let attached = attached.map(|(peer, (_, since))| (*peer, *since));
        chosen.map(|(peer, link)| (*peer, link.since)).chain(attached)
    }

    /// Returns the connected peers in the view.
    pub(crate) fn up(&self) -> impl Iterator<Item = Peer> {
        self.up_since().map(|(peer, _)| peer)
    }

    /// Returns the connected peers outside the view. Most of them have this node in theirs.
    pub(crate) fn outside(&self) -> impl Iterator<Item = Peer> {
        self.open.iter().copied().filter(|peer| !self.contains(peer))
    }

    /// Returns the peers in the view that have been connected for at least `time`.
    pub(crate) fn up_for(&self, time: Duration, now: Time) -> impl Iterator<Item = Peer> {
        self.up_since().filter(move |(_, since)| now.since(*since) >= time).map(|(peer, _)| peer)
    }

    /// Returns up to `count` random connected peers in the view.
    pub(crate) fn sample(&self, count: usize, fx: &mut Effects<'_>) -> Vec<Peer> {
        let mut up: Vec<_> = self.up().collect();
        let mut chosen = Vec::with_capacity(count.min(up.len()));
        while chosen.len() < count && !up.is_empty() {
            chosen.push(up.swap_remove(fx.pick(up.len())));
        }
        chosen
    }

    /// Like [`Self::sample`], but prefers the ring neighbors, so that every node is selected by some peer.
    pub(crate) fn neighbours_first(
        &self,
        own: Peer,
        count: usize,
        fx: &mut Effects<'_>,
    ) -> Vec<Peer> {
        let after = self.up().min_by_key(|peer| (*peer < own, *peer));
        let before = self.up().max_by_key(|peer| (*peer < own, *peer));
        let mut chosen = BTreeSet::new();
        let peers = after.into_iter().chain(before).chain(self.sample(count, fx));
        peers.filter(|peer| chosen.insert(*peer)).take(count).collect()
    }

    /// Returns all peers in the view, sorted, and whether each is connected.
    pub(crate) fn all(&self) -> Vec<(Member, bool)> {
        let member = |(peer, link): (&Peer, &Link)| {
            (Member { peer: *peer, addr: link.addr.clone() }, link.up)
        };
        let attached = self.attached.iter().filter(|(peer, _)| !self.peers.contains_key(peer));
        let attached =
            attached.map(|(peer, (addr, _))| (Member { peer: *peer, addr: addr.clone() }, true));
        let mut all: Vec<_> = self.peers.iter().map(member).chain(attached).collect();
        all.sort_unstable();
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Optimizes a view in which two thirds of the members first respond in 130 ms, and later in `later_ms`.
    /// Returns the number of peers from the other third, and the number of replacements.
    fn optimized(later_ms: u64) -> (usize, usize) {
        let member = |n: u8| {
            let addr = std::net::SocketAddr::from(([127, 0, 0, n], 7_601)).into();
            (NodeId([n; 16]), Member { peer: Peer { node: NodeId([n; 16]), boot: 1 }, addr })
        };
        let members: BTreeMap<_, _> = (2..=40).map(member).collect();
        let (own, mut view) = (NodeId([1; 16]), View::default());
        let mut env = crate::interface::effects::TestEnv::new();
        view.update(own, &members, &mut env.fx(Time::ZERO));
        for (n, member) in (2..=40).zip(members.values()) {
            let rtt = Duration::from_millis(if n % 3 == 0 { 10 } else { 130 });
            view.record_rtt(member.peer, rtt);
        }
        for seconds in 0..100 {
            for peer in view.to_measure(own, &members, member(2).1.peer) {
                view.record_rtt(peer, Duration::from_millis(later_ms));
            }
            view.optimize(own, &members, &mut env.fx(Time::from_millis(seconds * 1_000)));
        }
        let near = view.peers.keys().filter(|peer| peer.node.0[0] % 3 == 0).count();
        assert_eq!(view.peers.len(), 8);
        (near, env.out.iter().filter(|output| matches!(output, Output::Disconnect { .. })).count())
    }

    #[test]
    fn near_members_replace_all_but_two_distant_peers() {
        assert_eq!(optimized(130).0, 4, "2 ring, 2 distant and 4 near peers");
    }

    #[test]
    fn peers_that_were_only_busy_are_not_replaced() {
        assert_eq!(optimized(10).1, 0);
    }

    #[test]
    fn ring_wraps_around() {
        let member = |node| {
            let addr = std::net::SocketAddr::from(([127, 0, 0, 1], 7_601)).into();
            (node, Member { peer: Peer { node, boot: 1 }, addr })
        };
        let members: BTreeMap<_, _> = [1, 3, 9].map(|n| member(NodeId([n; 16]))).into();
        let neighbors = |n: u8| -> Vec<u8> {
            ring(NodeId([n; 16]), &members).iter().map(|member| member.peer.node.0[0]).collect()
        };
        for (own, expected) in [(2, vec![3, 1]), (0, vec![1, 9]), (10, vec![1, 9])] {
            assert_eq!(neighbors(own), expected, "neighbours of {own}");
        }
        let one = members.into_iter().take(1).collect();
        assert_eq!(ring(NodeId([5; 16]), &one).len(), 1);
        assert!(ring(NodeId([5; 16]), &BTreeMap::new()).is_empty());
    }
}

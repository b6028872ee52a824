//! Membership: foca's SWIM, carried as frames over the existing links.
//!
//! Das, Gupta, Motivala: *SWIM: Scalable Weakly-consistent Infection-style Process Group Membership
//! Protocol* (DSN 2002). foca holds no clock and no socket, so it lives inside the core: it uses
//! the core's timers and seeded RNG, and its packets are [`Body::Swim`].
//!
//! foca trusts every packet, so it receives only those whose sender is the connection's
//! authenticated peer.

mod lists;
mod probing;
mod roster;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;
use foca::{
    AccumulatingRuntime, Codec, Foca, NoCustomBroadcast, OwnedNotification, PostcardCodec, Timer,
};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::roster::Roster;
use crate::address::Address;
use crate::config::{Config, LEARNED_SEEDS_MAX, SWIM_PACKET_BYTES_MAX};
use crate::fault::Fault;
use crate::frame::{Body, Frame};
use crate::fx::{Due, Fx};
use crate::id::{NodeId, Peer};
use crate::identity::Identity;
use crate::member::Member;
use crate::output::{Alarm, Class, Output};
use crate::time::Time;

/// Longest pause between announcements to a seed that is no member.
const ANNOUNCE_MAX: Duration = Duration::from_secs(5);

/// Seeds that are looked for at a time: any one that answers knows the rest. A coordinator's registry may
/// name a whole fleet.
const SEEDS_AT_ONCE: usize = 3;

/// How often a peer is asked for all members, by their number: what the answer costs a second is the same
/// in any cluster, some 80 bytes. It finds whoever was missed when news of members was lost.
const LIST_EACH: Duration = Duration::from_millis(600);
/// The shortest such pause.
const LIST_PAUSE: Duration = Duration::from_secs(30);
/// The first pause of a node that starts, when there is most to miss; each is twice as long as the last.
const LIST_FIRST: Duration = Duration::from_secs(1);

/// Above this many members, gossip uses the links that stand and probes bypass foca. In a smaller fleet, links to
/// random members and passes over all of them are cheap.
const LARGE_FLEET: usize = 64;

/// Who is in the cluster, as far as this node knows.
pub(crate) struct Membership {
    foca: Foca<Identity, PostcardCodec, StdRng, NoCustomBroadcast>,
    runtime: AccumulatingRuntime<Identity>,
    own: Peer,
    roster: Roster,
    /// When this node got its first member.
    met: Option<Time>,
    /// When it last asked for pages of members.
    paged: Option<Time>,
    /// The member that foca probed last, until it is heard from.
    probed: Option<Peer>,
    /// How many neighbours were pinged without foca.
    pings_count: usize,
    /// The limit of members was reported.
    is_full: bool,
    has_learned_seeds: bool,
    announce_after: Duration,
    /// When a peer was asked for all members.
    listed: Time,
    list_after: Duration,
    spreading: bool,
    /// Where to look for the cluster, and who answered there last.
    seeds: BTreeMap<Address, Option<Peer>>,
    /// Peers whose connection stands, and where they say they can be dialled.
    open: BTreeMap<Peer, Address>,
    /// Members that the last list of a peer lacked, until they are probed.
    unlisted: BTreeSet<Peer>,
    /// Until when this node takes itself for short of processor time.
    starved_until: Time,
    /// Peers whose connection stands, and since when they are probed without a word from them.
    unanswered: BTreeMap<Peer, Time>,
}

impl Membership {
    pub(crate) fn new(config: &Config, own: Peer, seed: u64) -> Membership {
        let identity = Identity { peer: own, rejoins: 0, addr: config.addr.clone() };
        let rng = StdRng::seed_from_u64(seed);
        Membership {
            foca: Foca::new(identity, config.swim(), rng, PostcardCodec),
            runtime: AccumulatingRuntime::new(),
            own,
            roster: Roster::default(),
            met: None,
            paged: None,
            probed: None,
            pings_count: 0,
            is_full: false,
            has_learned_seeds: false,
            announce_after: config.announce_period,
            listed: Time::ZERO,
            list_after: LIST_FIRST,
            spreading: false,
            seeds: config.seeds.iter().map(|seed| (seed.clone(), None)).collect(),
            open: BTreeMap::new(),
            unlisted: BTreeSet::new(),
            starved_until: Time::ZERO,
            unanswered: BTreeMap::new(),
        }
    }

    /// Members without this node, by node id; at most [`Config::members_max`].
    pub(crate) fn others(&self) -> &BTreeMap<NodeId, Member> {
        &self.roster.members
    }

    /// Peers learned at run time: they are looked for like the others, and at once by a node that is alone.
    pub(crate) fn learn(&mut self, learned: Vec<Address>, fx: &mut Fx<'_>) {
        self.has_learned_seeds = true;
        let wanted = fx.config.seeds.iter().cloned();
        let wanted = wanted.chain(learned.into_iter().take(LEARNED_SEEDS_MAX));
        let known = std::mem::take(&mut self.seeds);
        self.seeds =
            wanted.map(|seed| (seed.clone(), known.get(&seed).copied().flatten())).collect();
        if self.roster.members.is_empty() {
            self.look(fx);
            self.drain(fx);
        }
    }

    /// A connection stands. A node that has restarted or replaced a member is announced to at once: without
    /// seeds of its own it would consider itself alone until that member is declared down.
    pub(crate) fn connected(&mut self, peer: Peer, addr: Address, fx: &mut Fx<'_>) {
        self.open.insert(peer, addr.clone());
        if !self.is_member(&peer) && self.roster.members.values().any(|member| member.addr == addr)
        {
            self.announce_to(peer, addr);
            self.drain(fx);
        }
    }

    /// Somebody answered at a seed's address: whoever is no member is told of us at once.
    pub(crate) fn found(&mut self, seed: &Address, peer: Peer, fx: &mut Fx<'_>) {
        if let Some(answered) = self.seeds.get_mut(seed) {
            *answered = Some(peer);
        }
        if let Some(addr) = self.open.get(&peer).cloned().filter(|_| !self.is_member(&peer)) {
            self.announce_to(peer, addr);
            self.drain(fx);
        }
    }

    /// The connection to a peer ended.
    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.open.remove(peer);
        self.unanswered.remove(peer);
    }

    /// Looks for seeds that are no members, a few at a time, and comes back.
    ///
    /// A lost announcement is not repeated by foca, and to have members is not to have joined:
    /// two nodes that found each other still miss the rest. So this never ends, it only slows
    /// down. It is also what joins the halves of a healed partition.
    pub(crate) fn announce(&mut self, fx: &mut Fx<'_>) {
        if !self.look(fx) {
            self.announce_after = ANNOUNCE_MAX;
        }
        self.ask_for_all(fx);
        let after = fx.jitter(self.announce_after, 4);
        fx.arm(after, Due::Announce);
        self.announce_after = self.announce_after.saturating_mul(2).min(ANNOUNCE_MAX);
        self.drain(fx);
    }

    /// Asks one peer for all members, now and then.
    fn ask_for_all(&mut self, fx: &mut Fx<'_>) {
        let count = u32::try_from(self.roster.members.len()).unwrap_or(u32::MAX);
        let longest = LIST_EACH.saturating_mul(count).max(LIST_PAUSE);
        if fx.now.since(self.listed) < self.list_after.min(longest) {
            return;
        }
        let open = self.open.iter().filter(|(peer, _)| self.is_member(peer));
        let open: Vec<_> = open.map(|(peer, addr)| (*peer, addr.clone())).collect();
        if let Some((peer, addr)) = open.get(fx.pick(open.len())).cloned() {
            (self.listed, self.list_after) = (fx.now, self.list_after.saturating_mul(2));
            self.announce_to(peer, addr);
        }
    }

    /// Whether a seed was missing.
    fn look(&mut self, fx: &mut Fx<'_>) -> bool {
        let missing = self.missing_seeds(fx);
        let mut missing: Vec<_> = missing.map(|(seed, by)| (seed.clone(), *by)).collect();
        let is_complete = missing.is_empty();
        for _ in 0..SEEDS_AT_ONCE.min(missing.len()) {
            let (seed, answered) = missing.swap_remove(fx.pick(missing.len()));
            match answered.and_then(|peer| Some((peer, self.open.get(&peer)?.clone()))) {
                Some((peer, addr)) => self.announce_to(peer, addr),
                None => fx.out.push(Output::Find { addr: seed }),
            }
        }
        !is_complete
    }

    fn announce_to(&mut self, peer: Peer, addr: Address) {
        let identity = Identity { peer, rejoins: 0, addr };
        if let Err(error) = self.foca.announce(identity, &mut self.runtime) {
            tracing::debug!(%peer, %error, "announce failed");
        }
    }

    /// Whether this very run of a node is alive.
    pub(crate) fn is_member(&self, peer: &Peer) -> bool {
        self.roster.contains(peer)
    }

    /// Whether SWIM suspects a member to which this node has no connection either.
    pub(crate) fn is_unresponsive(&self, peer: &Peer) -> bool {
        let mut members = self.foca.iter_members();
        !self.is_open(peer)
            && members.any(|one| one.id().peer == *peer && one.state() == foca::State::Suspect)
    }

    /// One of foca's timers fired. Members that are `wanted` are probed even when all is calm. Returns
    /// whether the members changed.
    pub(crate) fn timer(
        &mut self,
        (timer, due): (&Timer<Identity>, Time),
        wanted: Option<impl Fn(&Peer) -> bool>,
        fx: &mut Fx<'_>,
    ) -> bool {
        self.note_lateness(due, fx);
        if self.is_refuted(timer) || self.is_excused(timer, fx) {
            return false;
        }
        if wanted.is_none() && self.ping_neighbour(timer, fx) {
            return false;
        }
        if let Err(error) = self.foca.handle_timer(timer.clone(), &mut self.runtime) {
            tracing::debug!(%error, "membership timer");
        }
        if matches!(timer, Timer::ProbeRandomMember(_)) {
            self.skip_probes(
                timer,
                |peer| wanted.as_ref().is_some_and(|wanted| wanted(peer)),
                fx.now,
            );
        }
        self.drain(fx)
    }

    /// A packet from a peer. Returns whether the members changed.
    pub(crate) fn received(&mut self, peer: Peer, packet: &Bytes, fx: &mut Fx<'_>) -> bool {
        let mut reader = packet.as_ref();
        match PostcardCodec.decode_header(&mut reader) as Result<foca::Header<Identity>, _> {
            Err(error) => fx.fault(peer, Fault::malformed("membership packet", &error)),
            Ok(header) if header.src.peer != peer => {
                let claimed = format!("sender is {}", header.src.peer);
                fx.fault(peer, Fault::malformed("membership packet", &claimed));
            }
            Ok(header) => {
                self.unanswered.remove(&peer);
                self.probed.take_if(|probed| *probed == peer);
                self.take_packet(peer, packet, (&header.message, reader), fx);
            }
        }
        self.drain(fx)
    }

    fn drain(&mut self, fx: &mut Fx<'_>) -> bool {
        while let Some((to, packet)) = self.runtime.to_send() {
            // foca sends it all the same, each time to others, and each may need a connection.
            if without_news(&packet) == Some(foca::Message::Gossip) {
                continue;
            }
            let (to, packet) = self.over_open_link(&packet, fx).unwrap_or((to, packet));
            send(to, packet, fx);
        }
        while let Some((after, timer)) = self.runtime.to_schedule() {
            fx.arm(after, Due::Swim(timer, fx.now.plus(after)));
        }
        while let Some(notification) = self.runtime.to_notify() {
            self.notified(notification, fx);
        }
        let changed = !self.roster.changed.is_empty();
        if changed && !self.spreading {
            self.spreading = true;
            let after = fx.jitter(fx.config.swim_news_delay, 1);
            fx.arm(after, Due::SwimNews);
        }
        changed
    }

    fn notified(&mut self, notification: OwnedNotification<Identity>, fx: &mut Fx<'_>) {
        let (own, members_max) = (self.own.node, fx.config.members_max);
        match notification {
            OwnedNotification::MemberUp(identity) => {
                self.met.get_or_insert(fx.now);
                let is_full = !self.roster.up(identity, own, members_max);
                if is_full && !std::mem::replace(&mut self.is_full, true) {
                    fx.out.push(Output::Alarm(Alarm::MemberLimit { members_max }));
                }
            }
            OwnedNotification::MemberDown(Identity { peer, .. }) => {
                self.roster.down(peer, own);
                self.unanswered.remove(&peer);
                self.unlisted.remove(&peer);
            }
            OwnedNotification::Rename(_, identity) => self.roster.renamed(&identity),
            _ => {}
        }
    }

    /// Readdresses gossip to a member with a link. foca picks any, and in a large fleet with churn every update
    /// would cost each node several TLS handshakes.
    fn over_open_link(&self, mut packet: &[u8], fx: &mut Fx<'_>) -> Option<(Identity, Bytes)> {
        let header: foca::Header<Identity> = (self.roster.members.len() > LARGE_FLEET)
            .then(|| PostcardCodec.decode_header(&mut packet).ok())??;
        if header.message != foca::Message::Gossip {
            return None;
        }
        let linked: Vec<Peer> = self
            .open()
            .filter(|peer| self.is_member(peer) && !self.unanswered.contains_key(peer))
            .collect();
        let dst = self.roster.identity(linked.get(fx.pick(linked.len()))?)?;
        let packet = encode(&foca::Header { dst: dst.clone(), ..header }, packet)?;
        (packet.len() <= SWIM_PACKET_BYTES_MAX).then_some((dst, packet))
    }

    /// Members changed: tells some of them at once. foca alone would wait for its period, and a
    /// cluster that starts would take several of them to know itself.
    pub(crate) fn spread(&mut self, fx: &mut Fx<'_>) {
        self.spreading = false;
        if let Err(error) = self.foca.gossip(&mut self.runtime) {
            tracing::debug!(%error, "membership update");
        }
        self.drain(fx);
    }

    /// Members that call themselves what this node is called, and began before it: its earlier
    /// runs, as long as nobody noticed that they ended, or the directory that this one is a copy of.
    pub(crate) fn twins(&self) -> impl Iterator<Item = Member> {
        self.roster
            .spare
            .range(Peer { boot: 0, ..self.own }..self.own)
            .map(|(_, twin)| twin.clone())
    }

    /// The nodes that have joined, restarted or gone down since the last call.
    pub(crate) fn take_changed(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.roster.changed)
    }

    /// The peers to which a link stands.
    pub(crate) fn open(&self) -> impl Iterator<Item = Peer> {
        self.open.keys().copied()
    }

    pub(crate) fn is_open(&self, peer: &Peer) -> bool {
        self.open.contains_key(peer)
    }

    /// Whether [`Membership::learn`] was called.
    pub(crate) fn has_learned_seeds(&self) -> bool {
        self.has_learned_seeds
    }

    /// Whether some seed is not a member.
    pub(crate) fn misses_seeds(&self, fx: &Fx<'_>) -> bool {
        self.missing_seeds(fx).next().is_some()
    }

    /// The seeds that are neither members nor this node, and who answered there last.
    fn missing_seeds(&self, fx: &Fx<'_>) -> impl Iterator<Item = (&Address, &Option<Peer>)> {
        self.seeds.iter().filter(|(seed, answered)| {
            // Who moved to this address meanwhile is found when the one we know is down.
            let is_here = answered.is_some_and(|peer| peer == self.own || self.is_member(&peer));
            **seed != fx.config.addr && !is_here
        })
    }
}

/// The members next to `own` on both sides of the ring of node ids.
pub(crate) fn ring(own: NodeId, members: &BTreeMap<NodeId, Member>) -> Vec<&Member> {
    let after = members.range((Excluded(own), Unbounded)).next().or(members.iter().next());
    let before = members.range(..own).next_back().or(members.iter().next_back());
    let mut ring: Vec<&Member> =
        [after, before].into_iter().flatten().map(|(_, member)| member).collect();
    ring.dedup();
    ring
}

fn send(to: Identity, packet: Bytes, fx: &mut Fx<'_>) {
    debug_assert!(packet.len() <= SWIM_PACKET_BYTES_MAX);
    let frame = Frame::new(Body::Swim(packet));
    fx.out.push(Output::Send { to: to.peer, at: Some(to.addr), frame, class: Class::Member });
}

/// A packet with this header, followed by `rest`.
fn encode(header: &foca::Header<Identity>, rest: &[u8]) -> Option<Bytes> {
    let mut packet = Vec::new();
    PostcardCodec.encode_header(header, &mut packet).ok()?;
    packet.extend(rest);
    Some(packet.into())
}

/// The message of a packet that carries no news of members.
fn without_news(packet: &Bytes) -> Option<foca::Message<Identity>> {
    let mut news = packet.as_ref();
    let header: foca::Header<Identity> = PostcardCodec.decode_header(&mut news).ok()?;
    // The count of what follows.
    (news == [0, 0]).then_some(header.message)
}

/// Derives foca's seed from the replica's, so that both draw independently.
pub(crate) fn seed(of: u64) -> u64 {
    let digest = Digest::derive("cairn 2026 membership seed v1", &[&of.to_le_bytes()]);
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&digest.0[..8]);
    u64::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use foca::Identity as _;

    use super::*;

    #[test]
    fn a_run_comes_back_however_often_it_is_declared_down() {
        let peer = Peer { node: NodeId([1; 16]), boot: 1 };
        let mut id = Identity { peer, rejoins: 0, addr: "localhost:1".parse().unwrap() };
        for rejoins in 1..=10_000 {
            let next = id.renew().unwrap();
            assert!(next.rejoins == rejoins && next.win_addr_conflict(&id));
            assert!(!id.win_addr_conflict(&next));
            id = next;
        }
    }
}

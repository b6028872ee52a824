//! Membership: SWIM, carried as frames over the existing links. foca keeps and disseminates the member list;
//! failure detection is in [`probe`].
//!
//! Das, Gupta, Motivala: *SWIM: Scalable Weakly-consistent Infection-style Process Group Membership
//! Protocol* (DSN 2002). foca holds no clock and no socket, so it runs inside the core: it uses
//! the core's timers and seeded RNG, and its packets are [`Body::Swim`].
//!
//! foca trusts every packet, so it receives only those whose sender is the connection's
//! authenticated peer.

pub(crate) mod attachments;
mod changes;
mod dissemination;
mod lists;
mod probe;
mod roster;
mod routed;
mod silence;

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

use self::attachments::Attachments;
use self::changes::Changes;
use self::probe::Probe;
use self::roster::Roster;
use self::silence::Silence;
use crate::config::{Config, LEARNED_SEEDS_MAX, SWIM_PACKET_BYTES_MAX};
use crate::interface::effects::{Due, Effects};
use crate::interface::output::{Alarm, Class, Output};
use crate::timing::{
    ANNOUNCE_BACKOFF_MAX, JOIN_PERIOD, RESYNC_INTERVAL, SYNC_INTERVAL_INITIAL, SYNC_INTERVAL_MIN,
    SYNC_INTERVAL_PER_MEMBER,
};
use crate::types::address::Address;
use crate::types::fault::Fault;
use crate::types::health::Budget;
use crate::types::id::{NodeId, Peer};
use crate::types::identity::Identity;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::{Body, Frame};

/// Number of seeds contacted at a time. One response reveals the other members, and a coordinator's registry
/// may list a whole fleet.
const SEED_FANOUT: usize = 3;

/// Above this many members, gossip and probes use only open links. In a smaller fleet, dialing random members
/// is cheap.
const LARGE_FLEET: usize = 64;

/// The local SWIM state.
pub(crate) struct Membership {
    foca: Foca<Identity, PostcardCodec, StdRng, NoCustomBroadcast>,
    runtime: AccumulatingRuntime<Identity>,
    own: Peer,
    roster: Roster,
    /// Time at which the first member was discovered.
    joined_at: Option<Time>,
    /// Limits on requests for the paged member list, on [`Self::resync`] and on [`Self::may_dial`].
    pages: Budget,
    resyncs: Budget,
    dials: Budget,
    probes: BTreeMap<Peer, Probe>,
    /// The side of the ring that was probed last.
    probes_forward: bool,
    /// The member limit alarm was raised.
    is_full: bool,
    has_learned_seeds: bool,
    announce_backoff: Duration,
    synced_at: Time,
    sync_interval: Duration,
    /// The times of the next and the last round of gossip about changes.
    gossip_at: Option<Time>,
    gossiped_at: Time,
    /// The seed addresses, each with the peer that last responded there.
    seeds: BTreeMap<Address, Option<Peer>>,
    /// The connected peers and their advertised addresses.
    open: BTreeMap<Peer, Address>,
    /// Members that were missing from a peer's last list and have not been probed since.
    unlisted: BTreeSet<Peer>,
    /// The members that joined a large fleet within [`JOIN_PERIOD`], and so may be missing from peers' lists.
    arrivals: BTreeMap<Peer, Time>,
    /// The peer whose list [`Self::resync`] has requested.
    disputed: Option<Peer>,
    attachments: Attachments,
    changes: Changes,
    silence: Silence,
    flooded: routed::Flooded,
    /// The members without a link that have answered through other nodes, and the time of that answer.
    indirect: BTreeMap<Peer, Time>,
    /// The attached members whose link has ended since the last protocol period.
    detached: BTreeSet<Peer>,
    /// The entries that have gone down since [`Self::take_down`].
    down: Vec<Identity>,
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
            joined_at: None,
            pages: Budget::default(),
            resyncs: Budget::default(),
            dials: Budget::default(),
            probes: BTreeMap::new(),
            probes_forward: false,
            is_full: false,
            has_learned_seeds: false,
            announce_backoff: config.membership.announce_period,
            synced_at: Time::ZERO,
            sync_interval: SYNC_INTERVAL_INITIAL,
            gossip_at: None,
            gossiped_at: Time::ZERO,
            seeds: config.seeds.iter().map(|seed| (seed.clone(), None)).collect(),
            open: BTreeMap::new(),
            unlisted: BTreeSet::new(),
            arrivals: BTreeMap::new(),
            disputed: None,
            attachments: Attachments::default(),
            changes: Changes::default(),
            silence: Silence::default(),
            flooded: BTreeMap::new(),
            indirect: BTreeMap::new(),
            detached: BTreeSet::new(),
            down: Vec::new(),
        }
    }

    /// Returns the members other than this node; at most `MembershipConfig::members_max`.
    pub(crate) fn others(&self) -> &BTreeMap<NodeId, Member> {
        &self.roster.members
    }

    /// Replaces the seeds learned at run time. A node without members contacts them immediately.
    pub(crate) fn learn_seeds(&mut self, learned: Vec<Address>, fx: &mut Effects<'_>) {
        self.has_learned_seeds = true;
        let seeds = fx.config.seeds.iter().cloned();
        let seeds = seeds.chain(learned.into_iter().take(LEARNED_SEEDS_MAX));
        let known = std::mem::take(&mut self.seeds);
        self.seeds =
            seeds.map(|seed| (seed.clone(), known.get(&seed).copied().flatten())).collect();
        if self.roster.members.is_empty() {
            self.contact_seeds(fx);
            self.drain(fx);
        }
    }

    /// Records a new connection. Announces at once to a node that has restarted or replaced a member: without
    /// seeds of its own, it would consider itself alone until that member is declared down.
    pub(crate) fn connected(&mut self, peer: Peer, addr: Address, fx: &mut Effects<'_>) {
        self.open.insert(peer, addr.clone());
        self.silence.connected(peer, fx.now);
        self.indirect.remove(&peer);
        self.notify_suspect(peer, fx);
        if !self.is_member(&peer) && self.roster.at(&addr).is_some() {
            self.announce_to(peer, addr);
            self.drain(fx);
        }
    }

    /// Records the peer at a seed address, and announces to it unless it is a member.
    pub(crate) fn seed_resolved(&mut self, seed: &Address, peer: Peer, fx: &mut Effects<'_>) {
        if let Some(responder) = self.seeds.get_mut(seed) {
            *responder = Some(peer);
        }
        if self.is_member(&peer) {
            // Seeds are usually controllers, whose commands must count this node before gossip reports it.
            self.send_message(peer, foca::Message::Gossip, &[0, 0], fx);
        } else if let Some(addr) = self.open.get(&peer).cloned() {
            self.announce_to(peer, addr);
            self.drain(fx);
        }
    }

    pub(crate) fn disconnected(&mut self, peer: &Peer, now: Time) {
        let was_open = self.open.remove(peer).is_some();
        self.silence.disconnected(peer);
        self.detached.extend((was_open && self.attachments.contains(peer)).then_some(*peer));
        self.attachments.disconnected(peer, was_open, now);
        if !was_open {
            // The dial failed, so a seed's name may now lead to another node.
            self.seeds.values_mut().for_each(|responder| _ = responder.take_if(|one| one == peer));
        }
    }

    /// Contacts a few of the seeds that are not members, and rearms the timer.
    ///
    /// foca does not retry a lost announcement, and having members does not prove that the node has joined:
    /// two nodes may know only each other. Announcements therefore back off but never stop, which also merges
    /// the sides of a healed partition.
    pub(crate) fn announce(&mut self, fx: &mut Effects<'_>) {
        if !self.contact_seeds(fx) {
            self.announce_backoff = ANNOUNCE_BACKOFF_MAX;
        }
        self.arrivals.retain(|_, at| fx.now.since(*at) < JOIN_PERIOD);
        self.sync_members(fx);
        let after = fx.jitter(fx.stretch(self.announce_backoff).min(ANNOUNCE_BACKOFF_MAX), 4);
        fx.arm(after, Due::Announce);
        self.announce_backoff = self.announce_backoff.saturating_mul(2).min(ANNOUNCE_BACKOFF_MAX);
        self.drain(fx);
    }

    /// Requests the full member list from a random peer, if a sync is due.
    fn sync_members(&mut self, fx: &mut Effects<'_>) {
        let count = u32::try_from(self.roster.members.len()).unwrap_or(u32::MAX);
        let interval_max = SYNC_INTERVAL_PER_MEMBER.saturating_mul(count).max(SYNC_INTERVAL_MIN);
        if fx.now.since(self.synced_at) < fx.stretch_capped(self.sync_interval.min(interval_max)) {
            return;
        }
        let open = self.open.iter().filter(|(peer, _)| self.is_member(peer));
        let open: Vec<_> = open.map(|(peer, addr)| (*peer, addr.clone())).collect();
        if let Some((peer, addr)) = open.get(fx.pick(open.len())).cloned() {
            // A long list would otherwise dominate idle traffic.
            let factor = if self.is_large() && self.sync_interval.as_secs() >= 8 { 4 } else { 2 };
            (self.synced_at, self.sync_interval) =
                (fx.now, self.sync_interval.saturating_mul(factor));
            self.announce_to(peer, addr);
        }
    }

    /// Requests the member list of a peer that knows a live node which is no member here.
    pub(crate) fn resync(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        if let Some(addr) = self.open.get(&peer).cloned()
            && self.resyncs.spend(fx.stretch_capped(RESYNC_INTERVAL), fx.now)
        {
            self.disputed = Some(peer);
            self.announce_to(peer, addr);
            self.drain(fx);
        }
    }

    /// Announces to or dials some of the missing seeds. Returns whether any seed was missing.
    fn contact_seeds(&mut self, fx: &mut Effects<'_>) -> bool {
        // A replaced controller waits only briefly for its agents, so overload must not delay this.
        let timeout = fx.config.membership.probe_period * 2;
        let is_overdue = |probe: &Probe| fx.now.since(probe.started) >= timeout;
        for responder in self.seeds.values_mut() {
            responder.take_if(|peer| self.probes.get(peer).is_some_and(is_overdue));
        }
        if self.is_large() {
            // A restarted node would otherwise dial all its former peers, only to find that they are members.
            for (seed, responder) in &mut self.seeds {
                if responder.is_none() && !fx.config.seeds.contains(seed) {
                    *responder = self.roster.at(seed);
                }
            }
        }
        let missing = self.missing_seeds(fx);
        let mut missing: Vec<_> = missing.map(|(seed, by)| (seed.clone(), *by)).collect();
        let is_complete = missing.is_empty();
        for _ in 0..SEED_FANOUT.min(missing.len()) {
            let (seed, responder) = missing.swap_remove(fx.pick(missing.len()));
            match responder.and_then(|peer| Some((peer, self.open.get(&peer)?.clone()))) {
                Some((peer, addr)) => {
                    self.announce_to(peer, addr);
                    self.silence.expect_answer(&peer, fx.now);
                }
                None => fx.out.push(Output::DialSeed { addr: seed }),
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

    fn is_large(&self) -> bool {
        self.roster.members.len() > LARGE_FLEET
    }

    /// Returns whether this exact boot of a node is alive.
    pub(crate) fn is_member(&self, peer: &Peer) -> bool {
        self.roster.contains(peer)
    }

    /// Whether SWIM suspects a member to which this node has no connection either.
    pub(crate) fn is_unresponsive(&self, peer: &Peer) -> bool {
        let mut members = self.foca.iter_members();
        !self.is_open(peer)
            && members.any(|one| one.id().peer == *peer && one.state() == foca::State::Suspect)
    }

    /// Handles a foca timer. Given the members and a random one, `measure` names further members to probe.
    /// Returns whether the membership changed.
    pub(crate) fn on_timer(
        &mut self,
        timer: Timer<Identity>,
        measure: impl Fn(&BTreeMap<NodeId, Member>, Peer) -> Vec<Peer>,
        fx: &mut Effects<'_>,
    ) -> bool {
        match self.foca.handle_timer(timer.clone(), &mut self.runtime) {
            Ok(()) | Err(foca::Error::IncompleteProbeCycle) => {}
            Err(error) => tracing::debug!(%error, "membership timer"),
        }
        if matches!(timer, Timer::PeriodicAnnounceDown(_)) {
            self.redial_down(fx);
        } else if matches!(timer, Timer::ProbeRandomMember(_))
            && let Some((_, ping)) = self.runtime.to_send()
        {
            self.probe(&ping, measure, fx);
        }
        self.drain(fx)
    }

    /// Handles a SWIM packet. Returns whether the membership changed.
    pub(crate) fn on_packet(&mut self, peer: Peer, packet: &Bytes, fx: &mut Effects<'_>) -> bool {
        let mut reader = packet.as_ref();
        match PostcardCodec.decode_header(&mut reader) as Result<foca::Header<Identity>, _> {
            Err(error) => fx.fault(peer, Fault::malformed("membership packet", &error)),
            Ok(header) if header.src.peer != peer => {
                let claimed = format!("sender is {}", header.src.peer);
                fx.fault(peer, Fault::malformed("membership packet", &claimed));
            }
            Ok(header) => {
                if let foca::Message::ForwardedAck { origin, .. } = &header.message {
                    self.on_indirect_ack(origin.peer, fx.now);
                }
                self.changes.is_stale |= reader.len() > 2 || header.src_incarnation > 0;
                self.handle_packet(peer, packet, (&header.message, reader), fx);
            }
        }
        self.drain(fx)
    }

    fn drain(&mut self, fx: &mut Effects<'_>) -> bool {
        self.send_packets(None, fx);
        while let Some((after, timer)) = self.runtime.to_schedule() {
            match timer {
                // Without this timer, foca abandons each of its probes and suspects nobody. See `probe`.
                Timer::SendIndirectProbe { .. } => {}
                Timer::RemoveDown(identity) => self.down.push(identity),
                timer => fx.arm(after, Due::Swim(timer)),
            }
        }
        while let Some(notification) = self.runtime.to_notify() {
            self.changes.is_stale = true;
            self.on_notification(notification, fx);
        }
        self.schedule_changes(fx);
        !self.roster.changed.is_empty()
    }

    fn on_notification(&mut self, notification: OwnedNotification<Identity>, fx: &mut Effects<'_>) {
        let (own, members_max) = (self.own.node, fx.config.membership.members_max);
        match notification {
            OwnedNotification::MemberUp(identity) => {
                self.joined_at.get_or_insert(fx.now);
                self.probes.remove(&identity.peer);
                self.schedule_gossip(identity.rejoins == 0, fx);
                if self.is_large() && self.arrivals.len() < members_max {
                    self.arrivals.insert(identity.peer, fx.now);
                }
                let is_full = !self.roster.mark_up(identity, own, members_max);
                if is_full && !std::mem::replace(&mut self.is_full, true) {
                    fx.out.push(Output::Alarm(Alarm::MemberLimit { members_max }));
                }
            }
            OwnedNotification::MemberDown(Identity { peer, .. }) => {
                self.on_declared_down(peer, fx);
                self.schedule_gossip(false, fx);
            }
            OwnedNotification::Rename(_, identity) => {
                self.roster.on_rejoined(&identity);
                self.end_probe(&identity.peer);
                self.schedule_gossip(false, fx);
            }
            OwnedNotification::Rejoin(_) => self.abandon_probes(),
            _ => {}
        }
    }

    /// Returns the members with this node's id and a lower boot number: previous boots that are not yet
    /// declared down, or the node whose state directory was copied.
    pub(crate) fn earlier_boots(&self) -> impl Iterator<Item = Member> {
        self.roster
            .spare
            .range(Peer { boot: 0, ..self.own }..self.own)
            .map(|(_, member)| member.clone())
    }

    /// Returns whether an earlier boot has stayed listed for longer than a stopped one would.
    pub(crate) fn suspects_clone(&self, fx: &Effects<'_>) -> bool {
        let config = &fx.config.membership;
        let detection = (config.probe_period + config.suspect_timeout) * 2;
        self.earlier_boots().next().is_some()
            && self.joined_at.is_some_and(|at| fx.now.since(at) >= detection)
    }

    /// The nodes that have joined, restarted or gone down since the last call.
    pub(crate) fn take_changed(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.roster.changed)
    }

    /// Returns the entries that have gone down since the last call. They stay until [`Timer::RemoveDown`].
    pub(crate) fn take_down(&mut self) -> Vec<Identity> {
        std::mem::take(&mut self.down)
    }

    /// Returns the number of entries in foca's list, including those that are down.
    pub(crate) fn entries_count(&self) -> usize {
        self.foca.iter_membership_state().len()
    }

    pub(crate) fn open_peers(&self) -> impl Iterator<Item = Peer> {
        self.open.keys().copied()
    }

    pub(crate) fn is_open(&self, peer: &Peer) -> bool {
        self.open.contains_key(peer)
    }

    pub(crate) fn has_learned_seeds(&self) -> bool {
        self.has_learned_seeds
    }

    pub(crate) fn has_missing_seeds(&self, fx: &Effects<'_>) -> bool {
        self.missing_seeds(fx).next().is_some()
    }

    /// Returns the seeds that are neither members nor this node, each with its last responder.
    fn missing_seeds(&self, fx: &Effects<'_>) -> impl Iterator<Item = (&Address, &Option<Peer>)> {
        self.seeds.iter().filter(|(seed, responder)| {
            let is_known = responder.is_some_and(|peer| peer == self.own || self.is_member(&peer));
            **seed != fx.config.addr && !is_known
        })
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self, own: NodeId, members_max: usize) {
        self.roster.check_invariants(own, members_max);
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

fn send(to: Identity, packet: Bytes, fx: &mut Effects<'_>) {
    debug_assert!(packet.len() <= SWIM_PACKET_BYTES_MAX);
    let frame = Frame::new(Body::Swim(packet));
    fx.out.push(Output::Send { to: to.peer, at: Some(to.addr), frame, class: Class::Member });
}

/// Returns `None` if the packet would be too large.
fn encode(header: &foca::Header<Identity>, rest: &[u8]) -> Option<Bytes> {
    let mut packet = Vec::new();
    PostcardCodec.encode_header(header, &mut packet).ok()?;
    packet.extend(rest);
    (packet.len() <= SWIM_PACKET_BYTES_MAX).then(|| packet.into())
}

/// Splits a packet into its header and the rest: a 16-bit count and the membership updates.
fn decode(mut packet: &[u8]) -> Option<(foca::Header<Identity>, &[u8])> {
    let header = PostcardCodec.decode_header(&mut packet).ok()?;
    Some((header, packet))
}

/// Derives foca's seed from the replica's, so that both draw independently.
pub(crate) fn seed(replica_seed: u64) -> u64 {
    let digest = Digest::derive("cairn 2026 membership seed v1", &[&replica_seed.to_le_bytes()]);
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&digest.0[..8]);
    u64::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests;

//! SWIM's failure detector. foca keeps and disseminates the results.
//!
//! foca would probe all members in turn. In a large fleet nearly every probe would then need a TLS handshake,
//! and a slow handshake would start more of them. A node therefore probes its two ring neighbors, to which it
//! is already connected, and continues along the ring past those that do not respond. It also probes the
//! peers that it is [attached](super::attachments) to, and only now and then a neighbor that it cannot dial.
//!
//! As in Lifeguard, a suspect is notified directly, and an overloaded node stretches every timeout.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use foca::{Codec as _, Header, Message, PostcardCodec, State};

use super::lists::Entry;
use super::{Membership, decode, encode, ring, send};
use crate::interface::effects::{Due, Effects};
use crate::timing::INDIRECT_INTERVAL;
use crate::types::id::{NodeId, Peer};
use crate::types::identity::Identity;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::Body;

/// Number of peers that relay an indirect probe; at first one under overload.
const RELAYS: usize = 3;

/// An unanswered probe. There is at most one per member.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    stage: Stage,
    pub(super) started: Time,
    /// The start of the stage, and the total length of this process's pauses until then.
    since: (Time, Duration),
    /// The part of the time until the verdict that earlier stages have used, before stretching.
    spent: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Pinged over an open link. The next protocol period checks the result, so an idle node needs no timer.
    Pinged,
    /// The ping needs a new connection.
    Dialed,
    Indirect,
    /// Suspected at this rejoin count and incarnation.
    Suspected(u32, foca::Incarnation),
    /// Declared down, but still a member, because a live node rejoins as soon as it learns of that.
    Declared,
    /// Still declared down, and asked for its new identity, which gossip may not have brought here.
    Asked,
    /// The member has said that it stops. It is declared down no sooner than a silent one would be, so that
    /// its last status reaches every node first.
    Left,
}

impl Stage {
    fn timeout(self, spent: Duration, fx: &Effects<'_>) -> Duration {
        let config = &fx.config.membership;
        match self {
            Stage::Pinged => config.probe_period,
            Stage::Dialed => config.probe_rtt,
            Stage::Indirect => config.probe_period.saturating_sub(config.probe_rtt),
            Stage::Suspected(..) => {
                (config.probe_period + config.suspect_timeout).saturating_sub(spent)
            }
            Stage::Left => config.probe_period + config.suspect_timeout,
            Stage::Declared | Stage::Asked => config.probe_period / 2,
        }
    }
}

impl Membership {
    /// Runs one protocol period, in place of foca's `ping` to a random member.
    pub(super) fn probe(
        &mut self,
        ping: &[u8],
        measure: impl Fn(&BTreeMap<NodeId, Member>, Peer) -> Vec<Peer>,
        fx: &mut Effects<'_>,
    ) {
        let Some((header, mut updates)) = decode(ping) else { return };
        let overdue = self.probes.iter().filter(|(_, probe)| probe.stage == Stage::Pinged);
        for (peer, probe) in overdue.map(|(peer, probe)| (*peer, *probe)).collect::<Vec<_>>() {
            // A healthy node does not wait for another period just because this one began early.
            if !fx.is_overloaded() || probe.remaining(fx).is_zero() {
                self.escalate(peer, probe, fx);
            }
        }
        let random = header.dst.peer;
        self.indirect.retain(|peer, _| self.roster.contains(peer));
        let mut targets = self.optional_targets(random, updates != [0, 0], fx);
        targets.extend(self.ring_targets());
        if !fx.is_overloaded() {
            let measured = measure(&self.roster.members, random).into_iter();
            targets.extend(measured.filter(|peer| self.is_open(peer) || !self.is_attached()));
        } else if self.probes_forward {
            targets.extend(self.shared_seed_target(fx));
        }
        targets.retain(|peer| {
            self.indirect
                .get(peer)
                .is_none_or(|at| fx.now.since(*at) >= fx.stretch(INDIRECT_INTERVAL))
        });
        targets.extend(self.attached_targets());
        for clone in self.earlier_boots() {
            let ring =
                ring(self.own.node, &self.roster.members).into_iter().map(|member| member.peer);
            self.probe_routed(clone.peer, ring.chain(self.relays()), fx);
        }
        for peer in targets {
            let is_due = self.probes.get(&peer).is_none_or(|probe| probe.started < fx.now);
            let Some(dst) = self.roster.identity(&peer).filter(|_| is_due) else { continue };
            let header = Header { dst: dst.clone(), ..header.clone() };
            // The first ping carries the updates, if they fit.
            let ping = encode(&header, std::mem::replace(&mut updates, &[0, 0]));
            let Some(ping) = ping.or_else(|| encode(&header, updates)) else { continue };
            send(dst, ping, fx);
            self.silence.expect_answer(&peer, fx.now);
            if !self.probes.contains_key(&peer) {
                let stage = if self.is_open(&peer) { Stage::Pinged } else { Stage::Dialed };
                self.track(peer, Probe::new(stage, fx), fx);
            }
        }
    }

    /// Returns the nearest member on one side of the ring, alternately, that has not missed a ping. A side
    /// with a sign of failure is probed in every period.
    fn ring_targets(&mut self) -> Vec<Peer> {
        self.probes_forward = !self.probes_forward;
        let (own, members) = (self.own.node, &self.roster.members);
        let ring = members.range((Excluded(own), Unbounded)).chain(members.range(..own));
        let ring = ring.map(|(_, member)| member.peer);
        let may_be_alive = |(_, peer): &(usize, Peer)| {
            self.probes
                .get(peer)
                .is_none_or(|probe| matches!(probe.stage, Stage::Pinged | Stage::Dialed))
        };
        let sides = [
            (self.probes_forward, ring.clone().enumerate().find(may_be_alive)),
            (!self.probes_forward, ring.rev().enumerate().find(may_be_alive)),
        ];
        let mut targets = Vec::new();
        for (has_turn, nearest) in sides {
            let Some((skipped, peer)) = nearest else { continue };
            if has_turn || skipped > 0 || !self.is_open(&peer) {
                targets.push(peer);
            }
            // Earlier boots of a node are not on the ring.
            let earlier = self.roster.spare.range(Peer { boot: 0, ..peer }..peer);
            targets.extend(
                earlier.map(|(peer, _)| *peer).find(|peer| !self.probes.contains_key(peer)),
            );
        }
        targets
    }

    /// Returns half of the attached members in turn, like the ring neighbors, and those whose link has ended.
    fn attached_targets(&mut self) -> Vec<Peer> {
        let detached = std::mem::take(&mut self.detached);
        let has_turn = |peer: &Peer| (peer.node.0[15] & 1 == 0) == self.probes_forward;
        let attached = self.attached().map(|member| member.peer).filter(has_turn);
        attached.chain(detached).filter(|peer| !self.probes.contains_key(peer)).collect()
    }

    /// Returns a connected member that was reached through a shared seed name. An overloaded fleet would report
    /// its failure too late for a replaced controller, and its ring neighbors may have reached another member.
    fn shared_seed_target(&self, fx: &Effects<'_>) -> Option<Peer> {
        fx.config.seeds.iter().find_map(|seed| {
            let peer = (*self.seeds.get(seed)?)?;
            (self.open.get(&peer)? != seed).then_some(peer)
        })
    }

    /// Returns the other members to probe. Each may need a handshake.
    fn optional_targets(&mut self, random: Peer, has_updates: bool, fx: &Effects<'_>) -> Vec<Peer> {
        let needs_random =
            !self.is_member(&random) || has_updates && !self.is_large() && !self.is_attached();
        let random = needs_random.then_some(random);
        if random.is_none() && self.unlisted.is_empty() || !self.may_dial(fx) {
            return Vec::new();
        }
        random.into_iter().chain(self.unlisted.pop_first()).collect()
    }

    fn track(&mut self, peer: Peer, probe: Probe, fx: &mut Effects<'_>) {
        self.probes.insert(peer, probe);
        if probe.stage != Stage::Pinged {
            // Check once per period, because the timeout shrinks when this node recovers.
            let after = probe.remaining(fx).min(fx.config.membership.probe_period);
            fx.arm(after, Due::Probe(peer, probe.started));
        }
    }

    /// Handles [`Due::Probe`]. Returns whether the membership changed.
    pub(crate) fn on_probe_timer(
        &mut self,
        peer: Peer,
        started: Time,
        fx: &mut Effects<'_>,
    ) -> bool {
        match self.probes.get(&peer).copied().filter(|probe| probe.started == started) {
            Some(probe) if probe.remaining(fx).is_zero() => self.escalate(peer, probe, fx),
            Some(probe) => {
                self.track(peer, probe, fx);
                if !self.is_open(&peer) && !fx.is_overloaded() {
                    self.notify_suspect(peer, fx);
                }
                // The attachments that lead to the member may be new.
                if matches!(probe.stage, Stage::Suspected(..)) {
                    self.probe_routed(peer, self.relays(), fx);
                }
            }
            None => {}
        }
        self.drain(fx)
    }

    /// Moves a probe that has timed out to its next stage.
    fn escalate(&mut self, peer: Peer, probe: Probe, fx: &mut Effects<'_>) {
        self.probes.remove(&peer);
        let entry = self.foca.iter_members().find(|entry| entry.id().peer == peer);
        let Some((id, incarnation)) = entry.map(|entry| (entry.id().clone(), entry.incarnation()))
        else {
            if probe.stage == Stage::Declared && self.may_contact(&peer, fx) {
                self.send_message(peer, Message::Announce, &[], fx);
                return self.track(peer, Probe::new(Stage::Asked, fx), fx);
            }
            return self.roster.mark_down(peer, self.own.node);
        };
        let suspected = Stage::Suspected(id.rejoins, incarnation);
        // Such a peer is probably slow too. A suspicion and its refutation would each be gossiped to every node.
        let is_doubtful = fx.is_overloaded() && self.is_open(&peer);
        let stage = match probe.stage {
            Stage::Pinged | Stage::Dialed => {
                self.ping_indirectly(&id, if fx.is_overloaded() { 1 } else { RELAYS }, fx);
                Stage::Indirect
            }
            Stage::Indirect if is_doubtful => {
                self.send_message(peer, Message::Ping(0), &[0, 0], fx);
                self.ping_indirectly(&id, RELAYS, fx);
                suspected
            }
            Stage::Indirect => {
                self.apply_entries(vec![Entry::new(id, incarnation, State::Suspect)], true);
                suspected
            }
            stage if stage == suspected => {
                self.send_message(peer, Message::TurnUndead, &[], fx);
                return self.apply_entries(vec![Entry::new(id, incarnation, State::Down)], true);
            }
            Stage::Left => {
                // For `on_declared_down`.
                self.probes.insert(peer, probe);
                return self.apply_entries(vec![Entry::new(id, incarnation, State::Down)], true);
            }
            // The member has refuted the suspicion, or has rejoined.
            Stage::Suspected(..) => return self.on_indirect_ack(peer, fx.now),
            Stage::Declared | Stage::Asked => return,
        };
        let spent = probe.spent + probe.stage.timeout(probe.spent, fx);
        self.track(
            peer,
            Probe { stage, since: (fx.now, fx.pending.health.paused), spent, ..probe },
            fx,
        );
        if !is_doubtful {
            self.notify_suspect(peer, fx);
        }
    }

    fn ping_indirectly(&self, target: &Identity, relays_max: usize, fx: &mut Effects<'_>) {
        let mut relays: Vec<Peer> = self.responsive().filter(|one| *one != target.peer).collect();
        for _ in 0..relays.len().min(relays_max) {
            let relay = relays.swap_remove(fx.pick(relays.len()));
            let request = Message::PingReq { target: target.clone(), probe_number: 0 };
            self.send_message(relay, request, &[0, 0], fx);
        }
        self.probe_routed(target.peer, self.relays(), fx);
    }

    /// Records that a member has answered through other nodes.
    pub(super) fn on_indirect_ack(&mut self, peer: Peer, now: Time) {
        self.end_probe(&peer);
        if self.is_member(&peer) && !self.is_open(&peer) {
            self.indirect.insert(peer, now);
        }
    }

    /// Returns whether some live member is known to answer only through other nodes.
    pub(crate) fn has_indirect_members(&self) -> bool {
        !self.indirect.is_empty()
    }

    pub(crate) fn answers_indirectly(&self, peer: &Peer) -> bool {
        self.indirect.contains_key(peer)
    }

    /// Returns whether a member has been declared down, or has not answered a probe from before `time`.
    pub(crate) fn has_failed_before(&self, peer: &Peer, time: Time) -> bool {
        self.probes.get(peer).is_some_and(|probe| probe.started < time || !probe.is_refutable())
    }

    /// Returns whether a member has said that it stops.
    pub(crate) fn has_left(&self, peer: &Peer) -> bool {
        self.probes.get(peer).is_some_and(|probe| probe.stage == Stage::Left)
    }

    /// Sends a member this node's suspicion of it, if any. Gossip alone might not reach it in time.
    pub(super) fn notify_suspect(&self, peer: Peer, fx: &mut Effects<'_>) {
        let mut updates = vec![0, 1];
        if let Some(Probe { stage: Stage::Suspected(rejoins, incarnation), .. }) =
            self.probes.get(&peer)
            && let Some(id) = self.roster.identity(&peer).filter(|id| id.rejoins == *rejoins)
            && PostcardCodec
                .encode_member(&Entry::new(id, *incarnation, State::Suspect), &mut updates)
                .is_ok()
        {
            self.send_message(peer, Message::Ping(0), &updates, fx);
        }
    }

    /// Repeats an unanswered probe on a new connection.
    pub(super) fn repeat_probe(&self, peer: Peer, fx: &mut Effects<'_>) {
        match self.probes.get(&peer).map(|probe| probe.stage) {
            Some(Stage::Suspected(..)) => self.notify_suspect(peer, fx),
            Some(_) => self.send_message(peer, Message::Ping(0), &[0, 0], fx),
            None => {}
        }
    }

    /// Handles [`Body::Leave`]. The ring detects about one failure per period, which falls ever further behind
    /// while pods are replaced in a crash loop.
    pub(crate) fn on_leave(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        if self.is_member(&peer) && self.probes.get(&peer).is_none_or(Probe::is_refutable) {
            self.track(peer, Probe::new(Stage::Left, fx), fx);
        }
    }

    /// Handles a verdict of any node. It may come from a node that was itself cut off, so the member is told, and
    /// has time to rejoin. Until then commands wait for it, gates do not count it, and the views stay as they are.
    pub(super) fn on_declared_down(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        let stage = self.probes.remove(&peer).map(|probe| probe.stage);
        self.unlisted.remove(&peer);
        let is_final = stage == Some(Stage::Left) || fx.config.defects.believe_verdicts.is_on();
        if !self.is_member(&peer) || is_final {
            return self.roster.mark_down(peer, self.own.node);
        }
        if self.may_contact(&peer, fx) {
            self.send_message(peer, Message::TurnUndead, &[], fx);
        }
        self.track(peer, Probe::new(Stage::Declared, fx), fx);
    }

    /// Returns whether to check a verdict with the member itself. A large fleet must not dial it all at once.
    fn may_contact(&self, peer: &Peer, fx: &Effects<'_>) -> bool {
        self.is_open(peer) || !self.avoids_dials(fx)
    }

    /// Ends the probe of a peer if the frame acknowledges a ping, and returns the round-trip time. Content counts
    /// too, since the acknowledgment may be queued behind it. Frames that answer no request do not, because a node
    /// with a hung disk still sends but no longer reads.
    pub(crate) fn on_frame(&mut self, peer: &Peer, body: &Body, now: Time) -> Option<Duration> {
        self.silence.on_frame(peer, body, now);
        if matches!(body, Body::BlobChunk { .. }) {
            self.end_probe(peer);
        }
        let Body::Swim(packet) = body else { return None };
        let Message::Ack(_) = decode(packet)?.0.message else { return None };
        let probe = self.end_probe(peer).filter(|probe| probe.stage == Stage::Pinged)?;
        Some(now.since(probe.started))
    }

    pub(super) fn end_probe(&mut self, peer: &Peer) -> Option<Probe> {
        self.probes.get(peer).filter(|probe| probe.is_refutable())?;
        self.probes.remove(peer)
    }

    /// Drops this node's suspicions after it was itself declared down, and so was probably the isolated one.
    pub(super) fn abandon_probes(&mut self) {
        self.probes.retain(|_, probe| !probe.is_refutable());
    }

    /// Returns the connected members that have not missed a ping.
    pub(super) fn responsive(&self) -> impl Iterator<Item = Peer> {
        self.open_peers().filter(|peer| {
            self.is_member(peer)
                && self.probes.get(peer).is_none_or(|probe| probe.stage == Stage::Pinged)
        })
    }

    /// Sends a message past foca. The lowest incarnation has no effect on a receiver that knows this node.
    pub(super) fn send_message(
        &self,
        to: Peer,
        message: Message<Identity>,
        updates: &[u8],
        fx: &mut Effects<'_>,
    ) {
        let Some(dst) = self.roster.identity(&to) else { return };
        let header = Header { src: self.foca.identity().clone(), src_incarnation: 0, dst, message };
        if let Some(packet) = encode(&header, updates) {
            send(header.dst, packet, fx);
        }
    }
}

impl Probe {
    fn new(stage: Stage, fx: &Effects<'_>) -> Probe {
        let since = (fx.now, fx.pending.health.paused);
        Probe { stage, started: fx.now, since, spent: Duration::ZERO }
    }

    /// Whether an acknowledgement ends the probe.
    fn is_refutable(&self) -> bool {
        !matches!(self.stage, Stage::Declared | Stage::Asked | Stage::Left)
    }

    /// Returns the time until the stage times out. Pauses of this process do not count.
    fn remaining(&self, fx: &Effects<'_>) -> Duration {
        let (health, (since, paused)) = (&fx.pending.health, self.since);
        // A pause is recorded after its end, so it may have preceded the stage.
        let since =
            since.plus(health.paused.saturating_sub(paused).min(health.resumed_at.since(since)));
        since.plus(fx.stretch(self.stage.timeout(self.spent, fx))).since(fx.now)
    }
}

//! The choice of SWIM's probe targets and suspects.
//!
//! foca probes all members in turn. In a large fleet nearly every probe would then need a TLS handshake,
//! ten times the rest of an idle node's traffic. While membership is stable, a node therefore probes only
//! its two ring neighbours, to which it is already connected. Every member has two such observers. Their
//! first suspicion is a membership update, which makes all nodes resume round-robin probing.
//!
//! A node whose own timers are late suspects only neighbours whose link is gone or that are silent for 14
//! s, and sends pulses less often, so overload does not look like failure.

use std::ops::{Bound, RangeBounds as _};

use foca::{Header, Message, State, Timer};

use super::{LARGE_FLEET, Membership, encode, ring, send, without_news};
use crate::fx::{Due, Fx};
use crate::id::{NodeId, Peer};
use crate::identity::Identity;
use crate::time::Time;

impl Membership {
    /// Pings the next neighbour in place of foca's probe, if the fleet is large and all is calm: finding a neighbour
    /// through foca takes a pass over the members. A ping that gets no answer returns the probing to foca.
    pub(super) fn ping_neighbour(&mut self, timer: &Timer<Identity>, fx: &mut Fx<'_>) -> bool {
        let is_large = self.roster.members.len() > LARGE_FLEET;
        if !is_large || !matches!(timer, Timer::ProbeRandomMember(_)) {
            return false;
        }
        let neighbours = ring(self.own.node, &self.roster.members);
        let answers = |peer: &Peer| self.is_open(peer) && !self.unanswered.contains_key(peer);
        let is_calm = self.foca.updates_backlog() == 0
            && self.probed.is_none()
            && self.unlisted.is_empty()
            && self.roster.spare.is_empty()
            && neighbours.iter().all(|neighbour| answers(&neighbour.peer));
        let next = neighbours.get(self.pings_count % 2).filter(|_| is_calm);
        let Some(dst) = next.and_then(|next| self.roster.identity(&next.peer)) else {
            return false;
        };
        // The lowest incarnation changes nothing at the receiver, and foca ignores the answer.
        let (src, message) = (self.foca.identity().clone(), Message::Ping(0));
        let header = Header { src, src_incarnation: 0, dst: dst.clone(), message };
        let Some(ping) = encode(&header, &[0, 0]) else { return false };
        self.pings_count += 1;
        self.unanswered.insert(dst.peer, fx.now);
        send(dst, ping, fx);
        let period = fx.config.probe_period;
        fx.arm(period, Due::Swim(timer.clone(), fx.now.plus(period)));
        true
    }

    /// Lets foca choose again until its probe is worth sending. It has no hook for the choice, but a probe
    /// timer that comes early makes it drop the probe under way, suspect nobody and take the next member.
    pub(super) fn skip_probes(
        &mut self,
        timer: &Timer<Identity>,
        wanted: impl Fn(&Peer) -> bool,
        now: Time,
    ) {
        use foca::Runtime as _;

        let neighbours: Vec<Peer> =
            ring(self.own.node, &self.roster.members).iter().map(|member| member.peer).collect();
        // One that has missed a ping goes first.
        let is_silent = |peer: &Peer| !self.is_open(peer) || self.unanswered.contains_key(peer);
        let silent: Vec<Peer> = neighbours.iter().copied().filter(is_silent).collect();
        let neighbours = if self.roster.members.len() > LARGE_FLEET && !silent.is_empty() {
            silent
        } else {
            neighbours
        };
        // The rest of this round and the next one have every member.
        for _ in 0..2 * self.foca.num_members() {
            let Some((to, ping)) = self.runtime.to_send() else { return };
            let is_worth = self.unlisted.remove(&to.peer)
                || neighbours.contains(&to.peer)
                // An earlier run of some node has no place on the ring.
                || !self.is_member(&to.peer)
                || wanted(&to.peer)
                || without_news(&ping).is_none();
            if is_worth {
                self.probed = Some(to.peer);
                if self.open.contains_key(&to.peer) {
                    self.unanswered.entry(to.peer).or_insert(now);
                }
                return self.runtime.send_to(to, &ping);
            }
            let timers: Vec<_> = std::iter::from_fn(|| self.runtime.to_schedule()).collect();
            for (after, timer) in timers {
                if !matches!(timer, Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. }) {
                    self.runtime.submit_after(timer, after);
                }
            }
            let skipped = self.foca.handle_timer(timer.clone(), &mut self.runtime);
            debug_assert!(matches!(skipped, Err(foca::Error::IncompleteProbeCycle)));
        }
    }

    /// Compares with a peer's list of the members in a range. Those that it lacks are probed: this node may have
    /// missed that they are down, and nobody would tell it again.
    pub(super) fn compare_lists(
        &mut self,
        peer: Peer,
        range: (Bound<NodeId>, Bound<NodeId>),
        listed: impl Iterator<Item = Peer>,
    ) {
        self.unlisted.retain(|earlier| !range.contains(&earlier.node));
        self.unlisted.extend(self.roster.members.range(range).map(|(_, one)| one.peer));
        listed.chain([peer]).for_each(|listed| _ = self.unlisted.remove(&listed));
    }

    /// A timer that is late by a good part of a probe's patience shows that this node is short of processor time
    /// (local health, as in Dadgar, Phillips, Currey: *Lifeguard*, 2018).
    pub(super) fn note_lateness(&mut self, due: Time, fx: &Fx<'_>) {
        if fx.now.since(due) > fx.config.probe_rtt / 8 {
            self.starved_until = fx.now.plus(fx.config.suspect_timeout);
        }
    }

    /// Whether this node was short of processor time a moment ago.
    pub(crate) fn is_starved(&self, now: Time) -> bool {
        now < self.starved_until
    }

    /// Whether a probe ends without a verdict, as it does in foca without this timer. A starved node may not have
    /// read the answer yet, and a false suspicion costs every node handshakes, which starve more of them. So it
    /// suspects only neighbours whose link is gone, or that were silent for as long as two suspicions last.
    pub(super) fn is_excused(&self, timer: &Timer<Identity>, fx: &Fx<'_>) -> bool {
        let Timer::SendIndirectProbe { probed_id: Identity { peer, .. }, .. } = timer else {
            return false;
        };
        let is_neighbour =
            || ring(self.own.node, &self.roster.members).iter().any(|n| n.peer == *peer);
        let patience = fx.config.suspect_timeout.saturating_mul(2);
        let hangs = self.unanswered.get(peer).is_some_and(|since| fx.now.since(*since) > patience);
        self.is_starved(fx.now) && (self.open.contains_key(peer) && !hangs || !is_neighbour())
    }

    /// Whether a timer ends a suspicion that was refuted. foca would tell the member that it is down all the
    /// same, and that one would leave and join again.
    pub(super) fn is_refuted(&self, timer: &Timer<Identity>) -> bool {
        let Timer::ChangeSuspectToDown { member_id, .. } = timer else { return false };
        self.foca.iter_members().any(|one| one.id() == member_id && one.state() == State::Alive)
    }
}

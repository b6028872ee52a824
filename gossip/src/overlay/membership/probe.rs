//! Selection of SWIM probe targets and suspects.
//!
//! foca probes all members in turn. In a large fleet nearly every probe would then need a TLS handshake, ten
//! times the rest of an idle node's traffic. While membership is stable, a node therefore probes only its two
//! ring neighbors, to which it is already connected. Every member has two such observers. Their first
//! suspicion is a membership update, which makes all nodes resume round-robin probing.
//!
//! A node whose own timers are late suspects only neighbors that are disconnected or silent for 14 s, and
//! sends heartbeats less often, so overload does not look like failure.

use std::ops::{Bound, RangeBounds as _};

use foca::{Header, Message, State, Timer};

use super::{LARGE_FLEET, Membership, bare_message, encode, ring, send};
use crate::interface::effects::{Due, Effects};
use crate::types::id::{NodeId, Peer};
use crate::types::identity::Identity;
use crate::types::time::Time;

impl Membership {
    /// Pings the next ring neighbor instead of running foca's probe, if the fleet is large and stable.
    /// Selecting a neighbor through foca is O(members). After an unanswered ping, foca resumes probing.
    pub(super) fn ping_neighbour(&mut self, timer: &Timer<Identity>, fx: &mut Effects<'_>) -> bool {
        let is_large = self.roster.members.len() > LARGE_FLEET;
        if !is_large || !matches!(timer, Timer::ProbeRandomMember(_)) {
            return false;
        }
        let neighbours = ring(self.own.node, &self.roster.members);
        let is_responsive = |peer: &Peer| self.is_open(peer) && !self.unanswered.contains_key(peer);
        let is_stable = self.foca.updates_backlog() == 0
            && self.probed.is_none()
            && self.unlisted.is_empty()
            && self.roster.spare.is_empty()
            && neighbours.iter().all(|neighbour| is_responsive(&neighbour.peer));
        let next = neighbours.get(self.pings_count % 2).filter(|_| is_stable);
        let Some(dst) = next.and_then(|next| self.roster.identity(&next.peer)) else {
            return false;
        };
        // The lowest incarnation has no effect at the receiver, and foca ignores the ack.
        let (src, message) = (self.foca.identity().clone(), Message::Ping(0));
        let header = Header { src, src_incarnation: 0, dst: dst.clone(), message };
        let Some(ping) = encode(&header, &[0, 0]) else { return false };
        self.pings_count += 1;
        self.unanswered.insert(dst.peer, fx.now);
        send(dst, ping, fx);
        let period = fx.config.membership.probe_period;
        fx.arm(period, Due::Swim(timer.clone(), fx.now.plus(period)));
        true
    }

    /// Skips foca's probe targets until one needs probing. foca has no hook for target selection, but an
    /// early probe timer makes it abandon the current probe without a suspicion and pick the next member.
    pub(super) fn skip_probes(
        &mut self,
        timer: &Timer<Identity>,
        must_probe: impl Fn(&Peer) -> bool,
        now: Time,
    ) {
        use foca::Runtime as _;

        let neighbours: Vec<Peer> =
            ring(self.own.node, &self.roster.members).iter().map(|member| member.peer).collect();
        // Neighbors that missed a ping have priority.
        let is_silent = |peer: &Peer| !self.is_open(peer) || self.unanswered.contains_key(peer);
        let silent: Vec<Peer> = neighbours.iter().copied().filter(is_silent).collect();
        let neighbours = if self.roster.members.len() > LARGE_FLEET && !silent.is_empty() {
            silent
        } else {
            neighbours
        };
        // The rest of this round and the next round cover every member.
        for _ in 0..2 * self.foca.num_members() {
            let Some((to, ping)) = self.runtime.to_send() else { return };
            let is_needed = self.unlisted.remove(&to.peer)
                || neighbours.contains(&to.peer)
                // Earlier boots of a node are not on the ring.
                || !self.is_member(&to.peer)
                || must_probe(&to.peer)
                || bare_message(&ping).is_none();
            if is_needed {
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

    /// Compares the members in `range` with a peer's list, and marks unlisted members for probing. This node
    /// may have missed their failure, which is not gossiped again.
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

    /// Marks this node as CPU-starved if a timer is late by a significant fraction of the probe timeout
    /// (local health, as in Dadgar, Phillips, Currey: *Lifeguard*, 2018).
    pub(super) fn record_timer_lag(&mut self, due: Time, fx: &Effects<'_>) {
        if fx.now.since(due) > fx.config.membership.probe_rtt / 8 {
            self.starved_until = fx.now.plus(fx.config.membership.suspect_timeout);
        }
    }

    /// Returns whether this node was recently CPU-starved.
    pub(crate) fn is_starved(&self, now: Time) -> bool {
        now < self.starved_until
    }

    /// Returns whether to drop `timer`, so that foca ends the probe without a suspicion. A starved node may
    /// not have read the ack yet, and a false suspicion causes handshakes that starve more nodes. It
    /// therefore suspects only neighbors that are disconnected, or silent for two suspicion timeouts.
    pub(super) fn suppresses_suspicion(&self, timer: &Timer<Identity>, fx: &Effects<'_>) -> bool {
        let Timer::SendIndirectProbe { probed_id: Identity { peer, .. }, .. } = timer else {
            return false;
        };
        let is_neighbour =
            || ring(self.own.node, &self.roster.members).iter().any(|n| n.peer == *peer);
        let timeout = fx.config.membership.suspect_timeout.saturating_mul(2);
        let is_hung = self.unanswered.get(peer).is_some_and(|since| fx.now.since(*since) > timeout);
        self.is_starved(fx.now) && (self.open.contains_key(peer) && !is_hung || !is_neighbour())
    }

    /// Returns whether `timer` belongs to a refuted suspicion. foca would still notify the member that it is
    /// down, causing it to leave and rejoin.
    pub(super) fn is_refuted(&self, timer: &Timer<Identity>) -> bool {
        let Timer::ChangeSuspectToDown { member_id, .. } = timer else { return false };
        self.foca.iter_members().any(|one| one.id() == member_id && one.state() == State::Alive)
    }
}

//! Node startup, until the epoch and the [join point](crate::wire::join_point) are known.

use std::time::Duration;

use super::Core;
use crate::causality::era;
use crate::causality::vector::VersionVector;
use crate::interface::effects::{Due, Effects};
use crate::interface::output::Class;
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::Body;
use crate::wire::join_point::JoinState;

/// A log of this age without an era belongs to a fleet that was founded before release 0.6.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(3_600);
/// Time that former peers get to dial a restarted or returning node. Exceeds their longest redial interval.
const FORMER_PEERS_WAIT: Duration = Duration::from_secs(15);

impl Core {
    pub(super) fn start_joining(&mut self, fx: &mut Effects<'_>) {
        self.events.join_point.is_new_node = era::of(self.events.log.lamport) == 0
            && self.retention.ages.oldest_age(0, fx.now) < ESTABLISHED_AFTER;
        let has_seeds =
            !fx.config.seeds.is_empty() || fx.config.expects_seeds || fx.config.had_peers;
        if fx.config.had_peers {
            self.events.join_point.expects_peers_until = fx.now.plus(FORMER_PEERS_WAIT);
        }
        if (has_seeds || self.retention.epoch.number > 0) && !fx.config.publish.epoch_wait.is_zero()
        {
            self.events.publisher.pause();
            fx.arm(fx.config.publish.epoch_wait, Due::EpochWait);
        } else {
            self.assume_join_point(VersionVector::new(), fx);
        }
    }

    /// Handles the join timer. Publishing resumes after the first timeout; new consumers keep waiting while
    /// any peer may still respond.
    pub(super) fn check_joined(&mut self, fx: &mut Effects<'_>) {
        self.events.publisher.resume();
        if self.events.join_point.is_known() {
            return;
        }
        let open: Vec<Peer> = self.overlay.membership.open_peers().collect();
        // A node with a history of its own remembers its peers, and does not depend on the registry.
        let has_history = self.retention.epoch.number > 0 || !self.events.log.vector.is_empty();
        let knows_seeds =
            !fx.config.expects_seeds || self.overlay.membership.has_learned_seeds() || has_history;
        let has_all_seeds = knows_seeds && !self.overlay.membership.has_missing_seeds(fx);
        let is_alone = has_all_seeds
            && open.is_empty()
            && self.overlay.membership.others().is_empty()
            && fx.now >= self.events.join_point.expects_peers_until;
        // Ephemeral nodes that reach only each other are partitioned from a fleet; they do not start one.
        let is_new_fleet = !fx.config.is_ephemeral
            && self.events.join_point.is_cold_start(open.iter().copied(), has_all_seeds, fx.now);
        if is_alone || is_new_fleet {
            return self
                .assume_join_point(self.sync.anti_entropy.entries_ahead(&self.events.log), fx);
        }
        open.into_iter().for_each(|peer| self.send_heartbeat(peer, fx));
        fx.arm(fx.config.publish.epoch_wait, Due::EpochWait);
    }

    /// Sets the join point without an established peer. Such a peer may still exist, so a new node starts an
    /// [era].
    fn assume_join_point(&mut self, ahead: VersionVector, fx: &mut Effects<'_>) {
        self.events.join_point.settle(ahead);
        if self.events.join_point.is_new_node {
            self.observe_lamport(era::starting_at(fx.config.started_ms), None, fx);
        }
    }

    /// Advances the Lamport clock, and floods a new era.
    pub(super) fn observe_lamport(
        &mut self,
        lamport: u64,
        from: Option<Peer>,
        fx: &mut Effects<'_>,
    ) {
        if era::of(lamport) > era::of(self.events.log.lamport) {
            for peer in self.overlay.membership.open_peers().filter(|peer| Some(*peer) != from) {
                fx.send(peer, Body::Lamport(lamport), Class::Directive);
            }
        }
        self.events.log.lamport = self.events.log.lamport.max(lamport);
    }

    /// Returns the state that peers are told. They take a join point only from a node that is current.
    pub(super) fn join_state(&self, now: Time) -> JoinState {
        let (events, local) = (&self.events, &self.events.log.vector);
        let is_behind = || {
            !events.lapse.is_over(local, now) || events.journal.holds_up_peers(self.own.node, now)
        };
        match events.join_point.state(local) {
            JoinState::Current if is_behind() => JoinState::CatchingUp,
            state => state,
        }
    }

    /// Begins a [lapse](crate::events::lapse) after a silence in which a third node may have published.
    pub(super) fn on_contact(&mut self, peer: Peer, is_leaving: bool, now: Time) {
        if !self.events.lapse.on_contact(is_leaving, now) {
            return;
        }
        let members =
            self.overlay.membership.others().keys().filter_map(|node| self.statuses.get(node));
        let mut known = members.chain(self.statuses.table.down().map(|(status, _)| status));
        if known.any(|status| status.node != peer.node && !status.is_ephemeral) {
            self.events.lapse.begin(now.plus(FORMER_PEERS_WAIT));
        }
    }

    /// Updates the join state after a complete vector comparison with a peer.
    pub(super) fn vectors_compared(&mut self, peer: Peer, state: JoinState, fx: &Effects<'_>) {
        let ahead = || self.sync.anti_entropy.entries_ahead(&self.events.log);
        self.events.join_point.on_compared((peer, state), &self.events.log.vector, ahead, fx.now);
        if state == JoinState::Current {
            self.events.lapse.on_compared(ahead, fx.now);
        }
    }
}

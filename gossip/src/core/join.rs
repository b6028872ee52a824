//! Node startup, and the inputs of the log's [freshness](crate::events::freshness).

use std::collections::BTreeSet;
use std::time::Duration;

use super::Core;
use crate::causality::era;
use crate::causality::vector::VersionVector;
use crate::events::freshness::Surroundings;
use crate::interface::effects::{Due, Effects};
use crate::interface::output::{Class, Output};
use crate::timing::COMPARISON_ROUND_INTERVAL;
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::{Body, Frame};
use crate::wire::join_state::{JoinState, LogState};

/// The facts of the start that do not change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// See [`Recovered::had_peers`](crate::Recovered::had_peers).
    pub(super) had_peers: bool,
    /// Whether the log showed no sign of an established fleet.
    pub(super) is_new_node: bool,
}

impl Core {
    pub(super) fn start_joining(&mut self, fx: &mut Effects<'_>) {
        let had_peers = self.events.origin.had_peers;
        if had_peers && !fx.config.defects.trust_joining_peers.is_on() {
            self.events.freshness.expect_former_peers(fx.now);
        }
        let has_seeds = !fx.config.seeds.is_empty() || fx.config.expects_seeds || had_peers;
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
        if self.events.freshness.has_join_point() {
            return;
        }
        let membership = &self.overlay.membership;
        let open: Vec<Peer> = membership.open_peers().collect();
        // A node with a history of its own remembers its peers, and does not depend on the registry.
        let has_history = self.retention.epoch.number > 0 || !self.events.log.vector.is_empty();
        let knows_seeds = !fx.config.expects_seeds || membership.has_learned_seeds() || has_history;
        let around = Surroundings {
            open: &open,
            has_members: !membership.others().is_empty(),
            has_all_seeds: knows_seeds && !membership.has_missing_seeds(fx),
            // Ephemeral nodes that reach only each other are partitioned from a fleet.
            may_found: !fx.config.is_ephemeral,
        };
        if self.events.freshness.has_waited(&around, fx.now) {
            return self
                .assume_join_point(self.sync.anti_entropy.entries_ahead(&self.events.log), fx);
        }
        open.into_iter().for_each(|peer| self.send_heartbeat(peer, fx));
        fx.arm(fx.config.publish.epoch_wait, Due::EpochWait);
    }

    /// Sets the join point without an established peer. Such a peer may still exist, so a new node starts an
    /// [era].
    fn assume_join_point(&mut self, ahead: VersionVector, fx: &mut Effects<'_>) {
        self.events.freshness.settle(ahead, &self.events.log.vector, fx.now);
        if self.events.origin.is_new_node {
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
        match self.events.freshness.state(now) {
            JoinState::Current if self.events.journal.holds_up_peers(self.own.node, now) => {
                JoinState::CatchingUp
            }
            state => state,
        }
    }

    pub(super) fn log_state(&self, now: Time) -> LogState {
        let unchanged_ms = now.since(self.events.advanced_at).as_millis().try_into().ok();
        LogState { join: self.join_state(now), unchanged_ms }
    }

    pub(super) fn on_contact(&mut self, peer: Peer, is_leaving: bool, now: Time) {
        let has_third_node = || {
            let members =
                self.overlay.membership.others().keys().filter_map(|node| self.statuses.get(node));
            let mut known = members.chain(self.statuses.table.down().map(|(status, _)| status));
            known.any(|status| status.node != peer.node && !status.is_ephemeral)
        };
        self.events.freshness.on_contact(is_leaving, has_third_node, now);
    }

    /// Handles a complete vector comparison with a peer.
    pub(super) fn vectors_compared(&mut self, peer: Peer, state: LogState, fx: &Effects<'_>) {
        if self.events.freshness.has_join_point() {
            self.events.marks.drop_unwanted();
        } else if let Some(unchanged_ms) = state.unchanged_ms
            && let Some(vector) = self.sync.anti_entropy.known(&peer)
        {
            // The frame's delay makes this time later than the true one, which can only add a gap.
            let since = fx.now.minus(Duration::from_millis(unchanged_ms));
            self.events.marks.record_unchanged(since, vector);
        }
        if self.is_held_by_controller(fx.now) {
            self.events.marks.record(peer.node, self.fleet_vector());
        }
        let is_controller = self.controllers().any(|node| node == peer.node);
        let state = self.events.freshness.weigh(peer.node, state.join, is_controller, fx.now);
        let ahead = || self.sync.anti_entropy.entries_ahead(&self.events.log);
        self.events.freshness.on_compared((peer, state), &self.events.log.vector, ahead, fx.now);
        self.check_former_members(fx.now);
        let logs = self.sync.anti_entropy.known(&peer).zip(Some(&self.events.log.vector));
        self.events.freshness.find_lost_events(self.own, logs);
    }

    fn is_held_by_controller(&self, now: Time) -> bool {
        !self.events.freshness.has_join_point()
            && self.events.freshness.trusts_only_controllers(now)
    }

    /// Compares with the long-lived members, to [mark](crate::events::marks) their positions for a waiting consumer.
    pub(super) fn ask_publishers(&mut self, fx: &mut Effects<'_>) {
        if !self.events.marks.may_ask() || !self.is_held_by_controller(fx.now) {
            return;
        }
        let is_long_lived =
            |node: &NodeId| self.statuses.get(node).is_none_or(|status| !status.is_ephemeral);
        let members = self.overlay.membership.others().keys().copied().filter(is_long_lived);
        for node in self.events.marks.next_round(members) {
            let Some(Member { peer, addr }) = self.overlay.membership.others().get(&node).cloned()
            else {
                continue;
            };
            if self.overlay.membership.is_open(&peer) {
                self.send_heartbeat(peer, fx);
            } else {
                // This only opens the connection, on which a joining node sends its heartbeat.
                let frame = Frame::new(Body::Lamport(self.events.log.lamport));
                fx.out.push(Output::Send { to: peer, at: Some(addr), frame, class: Class::Event });
            }
        }
    }

    fn controllers(&self) -> impl Iterator<Item = NodeId> {
        self.overlay.controllers.iter().map(|controller| controller.peer.node)
    }

    pub(super) fn set_former_members(&mut self, awaited: BTreeSet<NodeId>, fx: &mut Effects<'_>) {
        if self.events.freshness.set_former_members(awaited, fx.now) {
            for peer in self.overlay.membership.open_peers() {
                fx.send(peer, Body::AwaitsMembers, Class::Directive);
            }
            fx.arm(COMPARISON_ROUND_INTERVAL, Due::FormerMembers);
        }
        self.check_former_members(fx.now);
    }

    /// Ends the wait once another controller is current, or all former members are back and have been compared.
    pub(super) fn check_former_members(&mut self, now: Time) {
        let Some(former) = &self.events.freshness.former else { return };
        let members = self.overlay.membership.others();
        let are_all_back = former.uncompared().next().is_none()
            && former.awaited.iter().all(|node| members.contains_key(node));
        if are_all_back || self.controllers().any(|node| former.is_current(&node)) {
            let ahead = self.sync.anti_entropy.entries_ahead(&self.events.log);
            self.events.freshness.end_wait(ahead, &self.events.log.vector, now);
        }
    }

    /// Handles [`Due::FormerMembers`]: asks for comparisons, since few members would connect to this node soon.
    pub(super) fn ask_former_members(&mut self, fx: &mut Effects<'_>) {
        if self.sync.anti_entropy.handover().is_some() {
            return;
        }
        self.check_former_members(fx.now);
        // The request says that this node is catching up, which would delay controllers that join with it.
        let is_waiting = self.events.freshness.awaits_former_members(fx.now);
        let mut candidates = Vec::from_iter(self.controllers().filter(|_| is_waiting));
        let root = self.records.content.root();
        let vector = self.vector_digest();
        let Some(former) = &mut self.events.freshness.former else { return };
        let members = self.overlay.membership.others();
        candidates.extend(former.uncompared().filter(|node| members.contains_key(node)));
        let round = former.next_round(candidates, fx.overload(), fx.now);
        for Member { peer, addr } in round.iter().filter_map(|node| members.get(node)).cloned() {
            let frame = Frame::new(if self.overlay.membership.is_open(&peer) {
                // A current peer always answers this state.
                Body::Heartbeat { root, vector, state: JoinState::CatchingUp.into() }
            } else {
                // This only opens the connection, on which the heartbeat must follow the kill switches.
                Body::AwaitsMembers
            });
            fx.out.push(Output::Send { to: peer, at: Some(addr), frame, class: Class::Event });
        }
        fx.arm(COMPARISON_ROUND_INTERVAL, Due::FormerMembers);
    }

    /// Returns the events that the fleet is known to have, whether or not they have arrived.
    pub(crate) fn fleet_vector(&self) -> VersionVector {
        let mut vector = self.events.log.vector.clone();
        vector.join(&self.sync.anti_entropy.entries_ahead(&self.events.log));
        vector.join(self.events.freshness.awaited());
        vector
    }
}

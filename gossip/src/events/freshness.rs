//! Decides whether this node's log is current.
//!
//! New consumers start after the *join point*: the events that the fleet had when this node started. A node that took
//! it from an outdated log, its own or a peer's, would replay the fleet's history.
//!
//! | phase | meaning | ends when |
//! |---|---|---|
//! | joining | the join point is unknown | a current peer shows its events, or no such peer is expected any more |
//! | catching up | peers have shown events that are missing here | they arrive, or no peer has them any more |
//! | current | peers may take their join point from this log | the node lapses |
//! | lapsed | it heard no peer or could not write, and may have missed events | a current peer shows them, or time runs out |
//!
//! A joining peer proves nothing about the fleet. Only when all waits have ended do the logs of joining nodes
//! together count as complete, as after a restart of the whole fleet.
//!
//! A current peer proves nothing either while a restarted controller waits for its
//! [former members](super::former_members). The nodes that join meanwhile trust only controllers.

use std::collections::BTreeSet;

use crate::causality::vector::VersionVector;
use crate::events::former_members::FormerMembers;
use crate::timing::{
    FORMER_PEERS_WAIT, SETTLE_TIMEOUT, SILENCE_MIN, STALL_TIMEOUT, UNRESPONSIVE_TIMEOUT,
};
use crate::types::id::{NodeId, Peer};
use crate::types::time::Time;
use crate::wire::join_state::JoinState;

#[derive(Debug)]
enum Phase {
    Joining {
        /// Until this time, a peer of the previous process may still connect.
        former_peers_until: Time,
        /// The peers that reported [`JoinState::Joining`].
        joining: BTreeSet<Peer>,
        /// The time of the first comparison, or of the last progress here or at a peer.
        idle_since: Option<Time>,
    },
    CatchingUp {
        idle_since: Time,
    },
    Current,
    Lapsed {
        until: Time,
    },
}

/// The nodes that a joining node knows of.
#[derive(Debug)]
pub(crate) struct Surroundings<'a> {
    /// The connected peers.
    pub(crate) open: &'a [Peer],
    pub(crate) has_members: bool,
    /// Whether the seeds are known, and all are members.
    pub(crate) has_all_seeds: bool,
    /// Whether this node may found a fleet with other joining nodes.
    pub(crate) may_found: bool,
}

#[derive(Debug)]
pub(crate) struct Freshness {
    phase: Phase,
    /// The events that peers have shown, until all have arrived.
    awaited: VersionVector,
    /// The time of the last frame, unless its sender was leaving.
    heard_at: Option<Time>,
    /// Whether the events up to the join point have arrived. A lapse does not reset this.
    has_caught_up: bool,
    /// Whether a current peer had the same records, and therefore the same epoch.
    pub(crate) has_records: bool,
    /// Set while this node, a controller, waits for them.
    pub(crate) former: Option<FormerMembers>,
    /// The limit of that wait, if it has ever begun.
    own_wait_until: Option<Time>,
    /// The controllers that have reported such a wait to this joining node, and its limit.
    waiting_controllers: BTreeSet<NodeId>,
    controllers_only_until: Time,
    /// See [`KnownBoots`](crate::id::KnownBoots).
    pub(crate) boot_with_lost_events: Option<u64>,
    pub(crate) is_compared: bool,
}

impl Default for Freshness {
    fn default() -> Freshness {
        Freshness {
            phase: Phase::Joining {
                former_peers_until: Time::ZERO,
                joining: BTreeSet::new(),
                idle_since: None,
            },
            awaited: VersionVector::new(),
            heard_at: None,
            has_caught_up: false,
            has_records: false,
            former: None,
            own_wait_until: None,
            waiting_controllers: BTreeSet::new(),
            controllers_only_until: Time::ZERO,
            boot_with_lost_events: None,
            is_compared: false,
        }
    }
}

impl Freshness {
    pub(crate) fn has_join_point(&self) -> bool {
        !matches!(self.phase, Phase::Joining { .. })
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    pub(crate) fn awaited(&self) -> &VersionVector {
        &self.awaited
    }

    /// Returns the state that peers are told. While former peers are expected, it keeps joining nodes from founding
    /// a fleet with this one.
    pub(crate) fn state(&self, now: Time) -> JoinState {
        match self.phase {
            _ if self.awaits_former_members(now) => JoinState::CatchingUp,
            Phase::Joining { former_peers_until, .. } if now >= former_peers_until => {
                JoinState::Joining
            }
            Phase::Current => JoinState::Current,
            _ => JoinState::CatchingUp,
        }
    }

    /// Records at the start that the previous process had peers, which may hold newer events.
    pub(crate) fn expect_former_peers(&mut self, now: Time) {
        if let Phase::Joining { former_peers_until, .. } = &mut self.phase {
            *former_peers_until = now.plus(FORMER_PEERS_WAIT);
        }
    }

    /// Handles [`Input::FormerMembers`](crate::Input::FormerMembers). Returns whether the wait begins.
    pub(crate) fn set_former_members(&mut self, awaited: BTreeSet<NodeId>, now: Time) -> bool {
        let begins = self.own_wait_until.is_none() && !awaited.is_empty();
        if begins {
            self.own_wait_until = Some(now.plus(FORMER_PEERS_WAIT));
            self.former = Some(FormerMembers::default());
        }
        if let Some(former) = &mut self.former {
            former.awaited = awaited;
        }
        begins
    }

    /// Ends the wait for the former members. `ahead` has their events beyond `local`.
    pub(crate) fn end_wait(&mut self, ahead: VersionVector, local: &VersionVector, now: Time) {
        if self.former.take().is_some_and(|former| former.has_current_peer()) {
            self.settle(ahead, local, now);
        }
    }

    pub(crate) fn awaits_former_members(&self, now: Time) -> bool {
        self.former.is_some() && self.own_wait_until.is_some_and(|until| now < until)
    }

    /// Returns whether joining peers must wait for this controller: it lacks former members, or their events.
    pub(crate) fn holds_peers(&self, now: Time) -> bool {
        self.own_wait_until.is_some_and(|until| now < until)
            && self.state(now) != JoinState::Current
    }

    /// Handles [`Body::AwaitsMembers`](crate::Body::AwaitsMembers). A controller in a crash loop does not extend the wait.
    pub(crate) fn defer_to(&mut self, controller: NodeId, now: Time) {
        if !self.has_join_point() && self.waiting_controllers.insert(controller) {
            self.controllers_only_until = now.plus(FORMER_PEERS_WAIT);
        }
    }

    /// Returns whether this controller waits for its former members, or this joining node for such a controller.
    pub(crate) fn trusts_only_controllers(&self, now: Time) -> bool {
        self.awaits_former_members(now)
            || self.own_wait_until.is_none()
                && !self.has_join_point()
                && now < self.controllers_only_until
    }

    /// Records a comparison, and returns the state with which the peer counts.
    pub(crate) fn weigh(
        &mut self,
        node: NodeId,
        theirs: JoinState,
        is_controller: bool,
        now: Time,
    ) -> JoinState {
        if let Some(former) = &mut self.former {
            former.on_compared(node, theirs);
        }
        let is_trusted = !self.trusts_only_controllers(now)
            || is_controller
            || self.waiting_controllers.contains(&node);
        if theirs == JoinState::Current && !is_trusted { JoinState::CatchingUp } else { theirs }
    }

    /// Follows the time and the local log.
    pub(crate) fn advance(&mut self, local: &VersionVector, now: Time) {
        if matches!(self.phase, Phase::Lapsed { until } if now >= until) {
            self.phase = Phase::CatchingUp { idle_since: now };
        }
        if matches!(self.phase, Phase::CatchingUp { .. } | Phase::Lapsed { .. })
            && local.dominates(&self.awaited)
        {
            (self.awaited, self.has_caught_up) = (VersionVector::new(), true);
            if matches!(self.phase, Phase::CatchingUp { .. }) {
                self.phase = Phase::Current;
            }
        }
    }

    /// Records contact with a peer. After a silence, the node lapses if a third node may have published meanwhile.
    pub(crate) fn on_contact(
        &mut self,
        is_leaving: bool,
        has_third_node: impl FnOnce() -> bool,
        now: Time,
    ) {
        let last = std::mem::replace(&mut self.heard_at, (!is_leaving).then_some(now));
        if last.is_some_and(|at| now.since(at) >= SILENCE_MIN) && has_third_node() {
            self.lapse(now.plus(FORMER_PEERS_WAIT));
        }
    }

    /// Records that received events were dropped, because they could not be written.
    pub(crate) fn on_events_dropped(&mut self, now: Time) {
        self.lapse(now.plus(STALL_TIMEOUT));
    }

    fn lapse(&mut self, until: Time) {
        match self.phase {
            Phase::Joining { .. } => {}
            Phase::Lapsed { until: earlier } if earlier > until => {}
            _ => self.phase = Phase::Lapsed { until },
        }
    }

    /// Records that a peer has repaired part of a long backlog.
    pub(crate) fn on_progress(&mut self, now: Time) {
        match &mut self.phase {
            Phase::Joining { idle_since, .. } => *idle_since = Some(now),
            Phase::CatchingUp { idle_since } => *idle_since = now,
            Phase::Current | Phase::Lapsed { .. } => {}
        }
    }

    /// Handles a finished vector comparison. `ahead` computes the peers' events beyond `local`.
    pub(crate) fn on_compared(
        &mut self,
        (peer, theirs): (Peer, JoinState),
        local: &VersionVector,
        ahead: impl FnOnce() -> VersionVector,
        now: Time,
    ) {
        match (&mut self.phase, theirs) {
            (Phase::Current, _) => {}
            // This replaces the awaited events, some of which may have been lost with their host.
            (_, JoinState::Current) => self.settle(ahead(), local, now),
            (Phase::CatchingUp { idle_since }, _) if now.since(*idle_since) >= STALL_TIMEOUT => {
                self.settle(ahead(), local, now)
            }
            (Phase::CatchingUp { .. } | Phase::Lapsed { .. }, _) => {}
            (Phase::Joining { joining, idle_since, .. }, JoinState::Joining) => {
                joining.insert(peer);
                idle_since.get_or_insert(now);
            }
            (Phase::Joining { idle_since, .. }, JoinState::CatchingUp) => *idle_since = Some(now),
        }
    }

    /// Ends a comparison of a peer's log with the local one. A node stores its events before it sends them, so only
    /// a restored or damaged disk lacks any of its own.
    pub(crate) fn find_lost_events(
        &mut self,
        own: Peer,
        logs: Option<(&VersionVector, &VersionVector)>,
    ) {
        let Some((theirs, local)) = logs else { return };
        let lost = theirs.by_origin(own.node).filter(|(stream, seq)| local.get(stream) < **seq);
        let boots = lost.map(|(stream, _)| stream.incarnation.boot);
        let latest = boots.filter(|boot| *boot != own.boot).max();
        self.boot_with_lost_events = self.boot_with_lost_events.max(latest);
        self.is_compared |= self.has_join_point();
    }

    /// Returns whether a joining node can no longer expect a current peer.
    pub(crate) fn has_waited(&self, around: &Surroundings<'_>, now: Time) -> bool {
        let Phase::Joining { former_peers_until, joining, idle_since } = &self.phase else {
            return false;
        };
        let is_complete =
            around.has_all_seeds && around.open.iter().all(|peer| joining.contains(peer));
        let is_alone = is_complete && around.open.is_empty() && !around.has_members;
        let timeout = if is_complete { SETTLE_TIMEOUT } else { UNRESPONSIVE_TIMEOUT };
        let is_new_fleet = around.may_found
            && !joining.is_empty()
            && idle_since.is_some_and(|since| now.since(since) >= timeout);
        now >= *former_peers_until && !self.awaits_former_members(now) && (is_alone || is_new_fleet)
    }

    /// Takes the local log plus `ahead` for the present.
    pub(crate) fn settle(&mut self, ahead: VersionVector, local: &VersionVector, now: Time) {
        (self.phase, self.awaited) = (Phase::CatchingUp { idle_since: now }, ahead);
        self.advance(local, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Incarnation, Stream};

    const PEER: Peer = Peer { node: NodeId([1; 16]), boot: 1 };

    fn upto(seq: u64) -> VersionVector {
        [(Stream { origin: PEER.node, incarnation: Incarnation::default() }, seq)]
            .into_iter()
            .collect()
    }

    fn at(second: u64) -> Time {
        Time::from_millis(second * 1_000)
    }

    /// Compares a log of one event with a peer, and returns whether the wait is over.
    fn compare(freshness: &mut Freshness, theirs: JoinState, ahead: u64, second: u64) -> bool {
        freshness.on_compared((PEER, theirs), &upto(1), || upto(ahead), at(second));
        let around =
            Surroundings { open: &[PEER], has_members: true, has_all_seeds: true, may_found: true };
        freshness.has_waited(&around, at(second))
    }

    fn state_at(freshness: &mut Freshness, second: u64) -> JoinState {
        freshness.advance(&upto(1), at(second));
        freshness.state(at(second))
    }

    #[test]
    fn only_joining_peers_imply_a_new_fleet() {
        let mut freshness = Freshness::default();
        assert!(!compare(&mut freshness, JoinState::Joining, 1, 0));
        assert!((1..600).all(|second| !compare(&mut freshness, JoinState::CatchingUp, 5, second)));
        assert_eq!(freshness.state(at(600)), JoinState::Joining);

        let mut freshness = Freshness::default();
        let waits = [0, 1, 2].map(|second| compare(&mut freshness, JoinState::Joining, 1, second));
        assert_eq!(waits, [false, false, true]);
    }

    #[test]
    fn a_joining_peer_does_not_end_the_wait_for_former_peers() {
        let mut freshness = Freshness::default();
        freshness.expect_former_peers(at(0));
        let waits =
            [0, 14, 15].map(|second| compare(&mut freshness, JoinState::Joining, 1, second));
        assert_eq!(waits, [false, false, true]);
        assert_eq!(freshness.state(at(14)), JoinState::CatchingUp);
    }

    #[test]
    fn stalled_catch_up_times_out() {
        let mut freshness = Freshness::default();
        compare(&mut freshness, JoinState::Current, 9, 0);
        compare(&mut freshness, JoinState::CatchingUp, 1, 119);
        assert_eq!(freshness.state(at(119)), JoinState::CatchingUp);
        compare(&mut freshness, JoinState::CatchingUp, 1, 120);
        assert_eq!(freshness.state(at(120)), JoinState::Current);
    }

    #[test]
    fn only_an_unfinished_lapse_extends_the_next() {
        for (is_finished, end) in [(true, 35), (false, 120)] {
            let mut freshness = Freshness::default();
            compare(&mut freshness, JoinState::Current, 1, 0);
            freshness.on_contact(false, || true, at(0));
            freshness.on_events_dropped(at(0));
            if is_finished {
                compare(&mut freshness, JoinState::Current, 1, 1);
            }
            freshness.on_contact(false, || true, at(20));
            let states = [end - 1, end].map(|second| state_at(&mut freshness, second));
            assert_eq!(states, [JoinState::CatchingUp, JoinState::Current]);
            assert!(freshness.has_caught_up());
        }
    }
}

//! The handover of the event log at a graceful stop. A pod's disk is deleted with the pod.
//!
//! A *draining* node confirms no events: it sends no acknowledgments and no vector, and its heartbeats carry
//! [`NO_VECTOR`]. So no peer counts it as a replica, and each answers with its own vector, which starts a repair.
//!
//! The node hands over its whole log, because it may have confirmed the events of a peer that stopped just before.
//! It needs a new confirmation, because a peer that confirmed earlier may be stopping too.

use super::Core;
use crate::interface::effects::{Due, Effects};
use crate::timing::{HANDOVER_ANSWER_WAIT, HANDOVER_POLL_INTERVAL};
use crate::types::id::Peer;
use crate::types::time::Time;
#[cfg(doc)]
use crate::wire::frame::NO_VECTOR;

impl Core {
    /// Handles [`Input::Draining`](crate::Input::Draining).
    pub(super) fn start_handover(&mut self, fx: &mut Effects<'_>) {
        if self.sync.anti_entropy.handover().is_none() {
            self.sync.anti_entropy.start_handover(self.events.log.vector.clone(), fx.now);
            self.events.receiver.stop_acknowledging();
            self.poll_handover(fx);
        }
    }

    /// Handles [`Due::Handover`]: asks the view for its vectors.
    pub(super) fn poll_handover(&mut self, fx: &mut Effects<'_>) {
        for peer in Vec::from_iter(self.overlay.view.up()) {
            self.send_heartbeat(peer, fx);
        }
        self.flood_statuses(fx);
        fx.arm(HANDOVER_POLL_INTERVAL, Due::Handover);
    }

    /// Passes a draining node's statuses on to the peers that are stopping too.
    pub(super) fn flood_statuses(&mut self, fx: &mut Effects<'_>) {
        let peers = &self.sync.anti_entropy;
        if peers.handover().is_some() {
            let open = self.overlay.membership.open_peers();
            open.filter(|peer| peers.is_withdrawn(peer)).for_each(|to| self.statuses.flood(to, fx));
        }
    }

    /// See [`Replica::may_confirm_soon`](crate::Replica::may_confirm_soon).
    pub(crate) fn may_confirm_soon(&self, now: Time) -> bool {
        let peers = &self.sync.anti_entropy;
        peers.handover().is_some_and(|one| now.since(one.started_at) < HANDOVER_ANSWER_WAIT)
            && self.overlay.view.up().any(|peer| !peers.is_withdrawn(&peer))
    }

    /// Stops counting a peer as a replica, also for the publishes that it has confirmed and that wait for more.
    pub(super) fn discount_replica(&mut self, peer: Peer, fx: &Effects<'_>) {
        self.sync.anti_entropy.on_withdrawn(peer, fx);
        self.events.publisher.revoke_acks(peer.node);
    }

    /// See [`Replica::is_handed_over`](crate::Replica::is_handed_over).
    pub(crate) fn is_handed_over(&self, now: Time) -> bool {
        let peers = &self.sync.anti_entropy;
        let Some(handover) = peers.handover() else { return false };
        if !self.retention.replicated.is_complete(&self.events.log) {
            return false;
        }
        // Without an answer, earlier confirmations stand, unless a peer that gave them may have left.
        handover.is_confirmed
            || !self.may_confirm_soon(now)
                && (!peers.has_withdrawn() || peers.has_replica(&handover.events))
    }
}

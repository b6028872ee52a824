//! The start, the replacement and the end of the connection to a peer.

use super::Core;
use crate::causality::era;
use crate::interface::effects::Effects;
use crate::interface::output::{Class, DuplicateIdentity};
use crate::types::address::Address;
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::Body;

impl Core {
    pub(super) fn connected(&mut self, peer: Peer, addr: Address, fx: &mut Effects<'_>) {
        if peer.node == self.own.node && peer.boot < self.own.boot {
            // The peer is alive, so it is not a previous boot of this node: its state directory was copied.
            return self.on_key_conflict(DuplicateIdentity::Running { addr }, fx);
        }
        self.begin_connection(peer, fx);
        self.overlay.membership.connected(peer, addr, fx);
        let is_in_view = self.overlay.view.connected(peer, fx.now);
        self.synchronize(peer, is_in_view, fx);
        self.records.transfer.paths.connected(peer);
        self.update_attachments(fx);
    }

    /// Repeats what a silent connection may have lost. Downloads keep their window and rely on their timeouts,
    /// because a path that is merely slow would otherwise start over each time.
    pub(super) fn reconnected(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        if self.overlay.membership.reconnected(peer, fx) {
            self.abandon_requests(peer, true, fx.now);
            self.begin_connection(peer, fx);
            self.synchronize(peer, true, fx);
        } else {
            // Only this direction may have failed, and a kill must precede later directives.
            self.send_initial_notices(peer, fx);
        }
    }

    pub(super) fn disconnected(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        let was_open = self.overlay.membership.is_open(&peer);
        self.overlay.membership.disconnected(&peer, fx.now);
        self.overlay.view.disconnected(peer, &self.overlay.membership, fx);
        self.overlay.trees.disconnected(&peer);
        self.statuses.trees.disconnected(&peer);
        self.overlay.echoes.remove(&peer);
        self.events.receiver.connection_changed(peer);
        self.retention.gaps.disconnected(&peer);
        self.abandon_requests(peer, was_open, fx.now);
        self.records.transfer.disconnected(peer, &mut self.records.bundles, fx);
        self.update_attachments(fx);
    }

    /// Resets a link's graft and prune state.
    pub(super) fn reset_link(&mut self, peer: Peer) {
        self.overlay.trees.connected(peer);
        self.statuses.trees.connected(peer);
    }

    fn begin_connection(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        self.on_contact(peer, false, fx.now);
        self.reset_link(peer);
        self.overlay.echoes.insert(peer, fx.now);
        fx.send(peer, Body::Echo { is_reply: false }, Class::Directive);
        if self.events.freshness.holds_peers(fx.now) {
            fx.send(peer, Body::AwaitsMembers, Class::Directive);
        }
    }

    /// Sends what a peer needs before anything else, and then the digests if it `compares` them.
    fn synchronize(&mut self, peer: Peer, compares: bool, fx: &mut Effects<'_>) {
        self.retention.replicated.record_contact(fx.now);
        self.retention.gaps.connected(fx.now);
        // Send the epoch first: the peer may be about to publish.
        if let Some(epoch) = self.records.notices.epoch() {
            fx.send(peer, Body::Notice(epoch.clone()), Class::Directive);
        }
        if era::of(self.events.log.lamport) > 0 {
            fx.send(peer, Body::Lamport(self.events.log.lamport), Class::Directive);
        }
        self.events.receiver.connection_changed(peer);
        self.sync.anti_entropy.connected(peer, fx.now);
        self.sync.anti_entropy.send_limits(peer, fx);
        self.send_initial_notices(peer, fx);
        self.statuses.send_other_boot(peer, fx);
        if compares {
            self.send_heartbeat(peer, fx);
            self.statuses.on_connected(peer, fx);
        } else if !self.events.freshness.has_join_point() || self.events.freshness.former.is_some()
        {
            self.send_heartbeat(peer, fx);
        }
    }

    fn abandon_requests(&mut self, peer: Peer, was_open: bool, now: Time) {
        self.sync.anti_entropy.disconnected(peer, now);
        self.retention.download.disconnected(peer);
        self.sync.sessions.disconnected(&peer);
        self.events.forwarder.disconnected(peer, was_open, now);
    }
}

//! Keeps the view, the attachments and an ephemeral node's hosts in step with the members and the connections.

use super::Core;
use crate::interface::effects::Effects;
use crate::interface::output::{Class, Output};
use crate::overlay::membership::attachments::Links;
use crate::types::id::Peer;
use crate::types::member::Member;
use crate::wire::frame::Body;

impl Core {
    pub(super) fn members_changed(&mut self, fx: &mut Effects<'_>) {
        for trees in [&mut self.overlay.trees, &mut self.statuses.trees] {
            trees.retain_parents(|peer| self.overlay.membership.is_member(peer));
        }
        self.statuses.on_members_changed(
            self.overlay.membership.take_changed(),
            self.overlay.membership.others(),
            fx.now,
        );
        let old_view: Vec<_> = self.overlay.view.up().collect();
        self.statuses.restore_backups(&old_view, self.overlay.membership.others(), fx);
        let joined = self.overlay.view.update(self.own.node, self.overlay.membership.others(), fx);
        // A node that responds at this address is using this node's key.
        for Member { peer, addr } in self.overlay.membership.earlier_boots() {
            fx.out.push(Output::Connect { peer, addr });
        }
        self.view_changed(old_view, joined, fx);
        self.update_attachments(fx);
    }

    /// Notifies the peers that left the view, and syncs with the connected peers that `joined` it.
    pub(super) fn view_changed(
        &mut self,
        old_view: Vec<Peer>,
        joined: impl IntoIterator<Item = Peer>,
        fx: &mut Effects<'_>,
    ) {
        for peer in old_view.into_iter().filter(|peer| !self.overlay.view.contains(peer)) {
            fx.send(peer, Body::RemovedFromView, Class::Event);
        }
        for peer in joined {
            self.send_heartbeat(peer, fx);
            self.statuses.on_connected(peer, fx);
        }
    }

    /// Attaches this node while it lacks a link that it needs: to a ring neighbor, to a controller that takes its
    /// events, or to a possible clone.
    pub(super) fn update_attachments(&mut self, fx: &mut Effects<'_>) {
        let overlay = &mut self.overlay;
        let controllers = &overlay.controllers;
        let has_controller = controllers.iter().any(|one| overlay.membership.is_open(&one.peer));
        self.events.forwarder.is_cut_off &= !has_controller && !controllers.is_empty();
        let links = if self.events.forwarder.is_cut_off || overlay.membership.suspects_clone(fx) {
            Links::Missing
        } else {
            overlay.view.ring_links(self.own.node, &overlay.membership)
        };
        overlay.membership.update_attachments(links, controllers, fx);
        overlay.membership.schedule_changes(fx);
        if overlay.membership.is_attached() || overlay.view.has_attached() {
            let old_view = overlay.view.up().collect();
            let joined = overlay.view.set_attached(overlay.membership.attached(), fx.now);
            self.view_changed(old_view, joined, fx);
        }
        if fx.config.is_ephemeral {
            let hosts = self.reachable_hosts();
            self.events.forwarder.set_hosts(hosts, fx);
        }
    }

    /// Returns the nodes to which an ephemeral node forwards its events. An attached one prefers the controllers
    /// that it has reached, and failing those its long-lived anchors.
    fn reachable_hosts(&self) -> Vec<Member> {
        let (membership, controllers) =
            (&self.overlay.membership, self.overlay.controllers.clone());
        if !membership.is_attached() || controllers.is_empty() {
            return controllers;
        }
        let reached: Vec<_> =
            controllers.iter().filter(|one| membership.is_open(&one.peer)).cloned().collect();
        let is_long_lived =
            |anchor: &Peer| self.statuses.get(&anchor.node).is_some_and(|one| !one.is_ephemeral);
        let anchors = membership
            .anchors()
            .filter(|anchor| self.events.forwarder.is_cut_off && is_long_lived(anchor));
        let anchors =
            anchors.filter_map(|anchor| membership.others().get(&anchor.node).cloned()).collect();
        [reached, anchors].into_iter().find(|hosts| !hosts.is_empty()).unwrap_or(controllers)
    }
}

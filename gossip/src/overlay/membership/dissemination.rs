//! The timing and the recipients of foca's packets.
//!
//! foca assumes UDP, where any member is equally cheap to reach. Here each new recipient costs a TLS
//! handshake, so a large fleet gossips over open links, and shares the work of redialing down members.

use bytes::Bytes;
use foca::{Header, Message};

use super::{Membership, decode, encode, ring, send};
use crate::interface::effects::{Due, Effects};
use crate::timing::{DIAL_INTERVAL, JOIN_GOSSIP_INTERVAL};
use crate::types::id::Peer;
use crate::types::identity::Identity;

impl Membership {
    /// Schedules [`Self::gossip`], unless it is due sooner.
    pub(super) fn schedule_gossip(&mut self, is_join: bool, fx: &mut Effects<'_>) {
        let mut after = fx.stretch(fx.config.membership.swim_update_delay);
        if is_join && self.is_large() {
            let next = self.gossiped_at.plus(fx.stretch_capped(JOIN_GOSSIP_INTERVAL));
            after = after.max(next.since(fx.now));
        }
        if self.gossip_at.is_none_or(|at| at > fx.now.plus(after)) {
            self.gossip_at = Some(fx.now.plus(after));
            let delay = fx.config.membership.swim_update_delay;
            let jitter = fx.jitter(delay, 1).saturating_sub(delay);
            fx.arm(after + jitter, Due::SwimGossip);
        }
    }

    /// Gossips membership changes ahead of foca's period, of which a starting cluster would need several.
    pub(crate) fn gossip(&mut self, fx: &mut Effects<'_>) {
        if self.gossip_at.take_if(|at| *at <= fx.now).is_none() {
            return;
        }
        self.gossiped_at = fx.now;
        if let Err(error) = self.foca.gossip(&mut self.runtime) {
            tracing::debug!(%error, "membership update");
        }
        // Random recipients alone would now and then miss a node that has few links.
        let successor = ring(self.own.node, &self.roster.members).first().map(|member| member.peer);
        self.send_packets(successor, fx);
    }

    /// Sends foca's packets. Redirected gossip goes to distinct peers, beginning with `first`.
    pub(super) fn send_packets(&mut self, first: Option<Peer>, fx: &mut Effects<'_>) {
        let mut linked: Option<Vec<Peer>> = None;
        while let Some((to, packet)) = self.runtime.to_send() {
            let redirected = match decode(&packet) {
                Some((Header { message: Message::Gossip, .. }, [0, 0])) => continue,
                Some((header, updates))
                    if header.message == Message::Gossip && self.avoids_dials(fx) =>
                {
                    let linked = linked.get_or_insert_with(|| self.responsive().collect());
                    let index = linked.iter().position(|peer| Some(*peer) == first);
                    let index = index.unwrap_or_else(|| fx.pick(linked.len()));
                    let peer = (index < linked.len()).then(|| linked.swap_remove(index));
                    peer.and_then(|peer| self.redirect(header, updates, peer))
                }
                _ => None,
            };
            let (to, packet) = redirected.unwrap_or((to, packet));
            send(to, packet, fx);
        }
    }

    fn redirect(
        &self,
        header: Header<Identity>,
        updates: &[u8],
        to: Peer,
    ) -> Option<(Identity, Bytes)> {
        let dst = self.roster.identity(&to)?;
        Some((dst.clone(), encode(&Header { dst, ..header }, updates)?))
    }

    /// Sends some of foca's periodic announcements to down members.
    ///
    /// In a large fleet, their probability is the ratio of down to live members. Each down member is then
    /// dialed at a constant rate, and not by the whole fleet when it returns.
    pub(super) fn redial_down(&mut self, fx: &mut Effects<'_>) {
        let live = self.foca.num_members();
        let down = self.foca.iter_membership_state().len() - live;
        while let Some((to, packet)) = self.runtime.to_send() {
            // Dialing a member that has restarted or been replaced would only reach its successor again.
            if (!self.is_large() || fx.pick(live) < down)
                && (self.is_open(&to.peer)
                    || self.roster.at(&to.addr).is_none() && self.may_dial(fx))
            {
                send(to, packet, fx);
            }
        }
    }

    /// Returns whether dials to arbitrary members are too costly, or likely to fail.
    pub(super) fn avoids_dials(&self, fx: &Effects<'_>) -> bool {
        self.is_large() || fx.is_overloaded() || self.is_attached()
    }

    /// Spends the budget for connections that neither the view nor failure detection needs.
    pub(super) fn may_dial(&mut self, fx: &Effects<'_>) -> bool {
        self.dials.spend(DIAL_INTERVAL * fx.overload(), fx.now)
    }
}

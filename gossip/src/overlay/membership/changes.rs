//! Passes every membership change along the [attachments](super::attachments).
//!
//! foca sends an update a dozen times, to random members. That reaches neither all of an anchor's dependents nor,
//! reliably, the other side of a site's only link.

use std::collections::BTreeMap;

use foca::{Incarnation, Message, State};

use super::Membership;
use super::lists::{Entry, pack};
use crate::interface::effects::{Due, Effects};
use crate::timing::CHANGES_DELAY_PER_PEER;
use crate::types::id::Peer;

/// An entry's number of rejoins, incarnation and state.
type Version = (u32, Incarnation, State);

#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The entries as last sent, while this node is attached.
    sent: BTreeMap<Peer, Version>,
    /// Whether foca's list may differ from `sent`.
    pub(super) is_stale: bool,
    is_armed: bool,
}

fn version(entry: &Entry) -> (Peer, Version) {
    (entry.id().peer, (entry.id().rejoins, entry.incarnation(), entry.state()))
}

impl Membership {
    /// Schedules [`Self::send_changes`], if there may be any.
    pub(crate) fn schedule_changes(&mut self, fx: &mut Effects<'_>) {
        if !self.is_attached() {
            self.changes.sent.clear();
        } else if self.changes.sent.is_empty() {
            // The other end has requested the whole list when it joined.
            self.changes.sent = self.foca.iter_membership_state().map(version).collect();
        } else if self.changes.is_stale && !std::mem::replace(&mut self.changes.is_armed, true) {
            let per_peer = CHANGES_DELAY_PER_PEER * self.attached().count() as u32;
            fx.arm(
                fx.stretch_capped(per_peer.max(fx.config.membership.swim_update_delay)),
                Due::MemberChanges,
            );
        }
    }

    /// Handles [`Due::MemberChanges`]. O(members).
    pub(crate) fn send_changes(&mut self, fx: &mut Effects<'_>) {
        (self.changes.is_armed, self.changes.is_stale) = (false, false);
        let own = Entry::alive(self.foca.identity().clone());
        let all = || self.foca.iter_membership_state().chain([&own]);
        let is_new = |entry: &&Entry| {
            let (peer, version) = version(entry);
            self.changes.sent.get(&peer) != Some(&version)
        };
        let packets = pack(all().filter(is_new));
        if packets.is_empty() {
            return;
        }
        self.changes.sent = all().map(version).collect();
        for member in self.attached() {
            for updates in &packets {
                self.send_message(member.peer, Message::Gossip, updates, fx);
            }
        }
    }
}

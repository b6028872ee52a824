//! Backups of a status that must survive its node.
//!
//! An update is lost if its node and the next hop of its tree crash together. A node that may be about to
//! crash therefore leaves a copy with each peer. Peers store it separately, because status batches carry
//! patches against the record that every node has. If the node is declared down and the update has not
//! arrived, they flood the copy.

use std::collections::BTreeMap;

use super::{Statuses, check_limits};
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::records::status::NodeStatus;
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::wire::frame::Body;

impl Statuses {
    /// See [`crate::Input::FlushStatuses`].
    pub(crate) fn flush(&mut self, to: &[Peer], fx: &mut Effects<'_>) {
        self.send_pending(to, false, fx);
        send(&self.own, to, fx);
    }

    /// Stores a [`Body::StatusBackup`]. [`Statuses::restore_backups`] must follow.
    pub(crate) fn keep_backup(&mut self, from: Peer, status: NodeStatus, fx: &mut Effects<'_>) {
        if let Some(fault) = check_limits([&status].into_iter()) {
            return fx.fault(from, fault);
        }
        if self.backups.get(&status.node).is_none_or(|kept| kept.version() < status.version()) {
            self.backups.insert(status.node, status);
        }
    }

    /// Drops obsolete backups, and applies and forwards the backups of down nodes.
    pub(crate) fn restore_backups(
        &mut self,
        to: &[Peer],
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) {
        self.backups.retain(|node, backup| {
            self.table.get(node).is_some_and(|known| known.version() < backup.version())
        });
        for (_, backup) in self.backups.extract_if(.., |node, _| !alive.contains_key(node)) {
            send(&backup, to, fx);
            self.table.insert(backup, false, fx.now);
        }
    }
}

fn send(status: &NodeStatus, to: &[Peer], fx: &mut Effects<'_>) {
    to.iter().for_each(|peer| fx.send(*peer, Body::StatusBackup(status.clone()), Class::Member));
}

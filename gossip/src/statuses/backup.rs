//! Backups of a status that must survive its node.
//!
//! An update is lost if its node and the next hop of its tree crash together. A node that may be about to crash
//! therefore leaves a copy with each peer. The peers set it aside, because bulletins carry patches against the record
//! that every node has. If the node is declared down and the update has not arrived, they flood the copy.

use std::collections::BTreeMap;

use super::{Statuses, too_much};
use crate::frame::Body;
use crate::fx::Fx;
use crate::id::{NodeId, Peer};
use crate::member::Member;
use crate::output::Class;
use crate::status::NodeStatus;

impl Statuses {
    /// See [`crate::Input::FlushStatuses`].
    pub(crate) fn flush(&mut self, to: &[Peer], fx: &mut Fx<'_>) {
        self.gathered(to, false, fx);
        send(&self.own, to, fx);
    }

    /// Stores a [`Body::StatusBackup`]. [`Statuses::restore_backups`] must follow.
    pub(crate) fn keep_backup(&mut self, from: Peer, status: NodeStatus, fx: &mut Fx<'_>) {
        if let Some(fault) = too_much([&status].into_iter()) {
            return fx.fault(from, fault);
        }
        if self.backups.get(&status.node).is_none_or(|kept| kept.place() < status.place()) {
            self.backups.insert(status.node, status);
        }
    }

    /// Drops the backups that add nothing, and applies and forwards those of nodes that are down.
    pub(crate) fn restore_backups(
        &mut self,
        to: &[Peer],
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        self.backups.retain(|node, backup| {
            self.table.get(node).is_some_and(|known| known.place() < backup.place())
        });
        for (_, backup) in self.backups.extract_if(.., |node, _| !alive.contains_key(node)) {
            send(&backup, to, fx);
            self.table.insert(backup, false, fx.now);
        }
    }
}

fn send(status: &NodeStatus, to: &[Peer], fx: &mut Fx<'_>) {
    to.iter().for_each(|peer| fx.send(*peer, Body::StatusBackup(status.clone()), Class::Member));
}

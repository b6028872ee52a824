//! Status flooding among nodes that stop together.
//!
//! Each of them waits until it knows that all others are leaving. The aggregator's tree breaks as its nodes stop, and
//! anti-entropy covers only members. So they pass every record on to each other, at the latest when they leave.

use std::collections::BTreeSet;

use super::{Statuses, frames};
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::Body;

impl Statuses {
    /// Sends this node's record, and the others that have changed since the last call for that peer.
    pub(crate) fn flood(&mut self, to: Peer, fx: &mut Effects<'_>) {
        let sent = self.flooded.get(&to).copied();
        let (count, changed) = self.table.changes(sent.unwrap_or_default());
        let nodes: BTreeSet<&NodeId> = match changed.filter(|_| sent.is_some()) {
            Some(changed) => changed.collect(),
            None => self.table.nodes().collect(),
        };
        let others = nodes.into_iter().filter_map(|node| self.table.get(node));
        let records = others.filter(|status| status.node != to.node).chain(self.own());
        for part in frames(records.cloned().collect(), |status| status) {
            fx.send(to, Body::Status(part), Class::Bulk);
        }
        self.flooded.insert(to, count);
    }
}

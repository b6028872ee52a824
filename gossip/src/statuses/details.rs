//! Status details: a more recent form of a node's status, which only a few recipients need.
//!
//! Details are a patch against the node's gossiped record. They travel up the aggregator's tree like any
//! update, but the aggregator sends them only to the recipients, so their cost per node does not grow with
//! the fleet. Relays keep no state and nothing is acknowledged: a node repeats its details now and then, and
//! the application bounds the effect of a loss by moving them into its record.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Statuses;
use crate::interface::effects::{Due, Effects};
use crate::interface::output::{Class, Output};
use crate::records::status::NodeStatus;
use crate::timing::{DETAILS_HOP_DELAY, REPEAT_INTERVAL_MIN, REPEAT_INTERVAL_PER_NODE};
use crate::types::id::NodeId;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::changes::{Change, Details, Dictionary};
use crate::wire::frame::{Body, Frame};

/// Ends a routing loop while the tree changes.
const HOPS_MAX: u8 = 32;
/// Maximum size of a patch. Longer details are not sent.
const PATCH_BYTES_MAX: usize = 8 * 1024;
/// Maximum size of the entries in a frame, apart from the last one.
const FRAME_BYTES: usize = 32 * 1024;

#[derive(Default)]
pub(super) struct DetailsRelay {
    /// This node's details, and the version of the record on which they are based.
    own: Option<((u64, u64), Bytes)>,
    /// Number of details that this node has sent.
    count: u64,
    repeat_at: Time,
    recipients: Vec<NodeId>,
    /// The details to send, by boot id.
    pending: BTreeMap<u32, Details>,
    /// The latest details of each node. Their record may not have arrived yet.
    received: BTreeMap<NodeId, (u64, Details)>,
}

impl DetailsRelay {
    pub(super) fn is_recipient(&self, node: &NodeId) -> bool {
        self.recipients.contains(node)
    }

    fn enqueue(&mut self, details: Details, fx: &mut Effects<'_>) {
        if self.pending.is_empty() {
            fx.arm(fx.stretch_capped(DETAILS_HOP_DELAY), Due::StatusDetails);
        }
        let is_newer = match self.pending.get(&details.change.boot_id) {
            Some(known) => known.number < details.number,
            None => self.pending.len() < fx.config.membership.members_max,
        };
        if is_newer {
            self.pending.insert(details.change.boot_id, details);
        }
    }
}

impl Statuses {
    /// See [`crate::Input::SetStatusDetails`].
    pub(crate) fn set_details(
        &mut self,
        bytes: Bytes,
        recipients: Vec<NodeId>,
        fx: &mut Effects<'_>,
    ) {
        let relay = &mut self.details;
        let has_new_recipient = recipients.iter().any(|node| !relay.is_recipient(node));
        relay.recipients = recipients;
        let own = (self.own.version(), bytes.clone());
        let is_sent = match &relay.own {
            Some(sent) if sent.0 == own.0 => {
                let is_due = fx.now >= relay.repeat_at && bytes != self.own.bytes;
                *sent == own && !has_new_recipient && !is_due
            }
            _ => bytes == self.own.bytes,
        };
        if is_sent || relay.recipients.is_empty() {
            return;
        }
        relay.own = Some(own);
        relay.count += 1;
        let interval = REPEAT_INTERVAL_PER_NODE * self.table.len() as u32;
        relay.repeat_at = fx.now.plus(interval.max(REPEAT_INTERVAL_MIN));
        let detailed = NodeStatus { seq: self.own.seq.saturating_add(1), bytes, ..self.own };
        let change = Change::between(&self.own, &detailed, &mut Dictionary::default());
        if change.patch.len() <= PATCH_BYTES_MAX {
            relay.enqueue(Details { change, number: relay.count, hops: 0 }, fx);
        }
    }

    /// Handles a [`Body::StatusDetails`].
    pub(crate) fn on_details(&mut self, all: Vec<Details>, is_final: bool, fx: &mut Effects<'_>) {
        let is_recipient = is_final || self.details.is_recipient(&self.own.node);
        for details in all.into_iter().filter(|one| one.change.patch.len() <= PATCH_BYTES_MAX) {
            if is_recipient {
                self.keep_details(&details);
            }
            if !is_final && details.hops < HOPS_MAX {
                self.details.enqueue(Details { hops: details.hops + 1, ..details }, fx);
            }
        }
    }

    fn keep_details(&mut self, details: &Details) {
        let owners = self.table.by_boot_id(details.change.boot_id);
        let owners: Vec<_> = owners.map(|status| (status.node, status.boot)).collect();
        for (node, boot) in owners {
            let known = self.details.received.get(&node);
            if known.is_none_or(|(of, known)| (*of, known.number) < (boot, details.number)) {
                self.details.received.insert(node, (boot, details.clone()));
                self.table.record_change(node);
            }
        }
    }

    /// Sends the pending details one hop. A node that is not in the tree yet dials the recipients.
    pub(crate) fn send_details(&mut self, alive: &BTreeMap<NodeId, Member>, fx: &mut Effects<'_>) {
        let parent = self.trees.parent(&self.aggregator);
        let mut pending = std::mem::take(&mut self.details.pending).into_values().peekable();
        while pending.peek().is_some() {
            let (mut all, mut bytes) = (Vec::new(), 0);
            while let Some(details) = pending.next_if(|_| bytes < FRAME_BYTES) {
                bytes += details.change.patch.len() + 48;
                all.push(details);
            }
            if let Some(parent) = parent {
                fx.send(parent, Body::StatusDetails { all, is_final: false }, Class::Bulk);
                continue;
            }
            let recipients = self.details.recipients.iter().filter_map(|node| alive.get(node));
            for Member { peer, addr } in recipients {
                let frame = Frame::new(Body::StatusDetails { all: all.clone(), is_final: true });
                let (to, at) = (*peer, Some(addr.clone()));
                fx.out.push(Output::Send { to, at, frame, class: Class::Bulk });
            }
        }
    }

    /// See [`crate::Replica::status_details`].
    pub(crate) fn details(&self, node: &NodeId) -> Option<(u64, Bytes)> {
        let (_, Details { change, number, .. }) = self.details.received.get(node)?;
        let detailed = change.apply(self.table.get(node)?, &Dictionary::default())?;
        Some((*number, detailed.bytes))
    }

    /// Drops the details that are based on an outdated or expired record.
    pub(crate) fn expire_details(&mut self) {
        self.details.received.retain(|node, (boot, details)| {
            self.table
                .get(node)
                .is_some_and(|status| status.version() < (*boot, details.change.seq))
        });
    }
}

//! Status replication: one small opaque record per node, of which the newest wins.
//!
//! Statuses are ephemeral: they are outside the content root and never stored. Changes are aggregated on
//! their way to one node, which broadcasts them in batches. Peers detect lost updates by comparing checksums
//! periodically and on each new connection. Records are unsigned, so a relayed status is trusted as much as
//! the link. They determine when a staged rollout advances or rolls back, and there a missing node counts
//! only if this node knew it as a member. Their boot numbers also tell a node that its disk was restored.

mod backup;
mod compare;
mod details;
mod dissemination;
mod flood;
mod pacing;
mod table;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use self::details::DetailsRelay;
use self::pacing::{Pacing, Update};
use self::table::Table;
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::overlay::trees::Trees;
use crate::records::status::{
    LEGACY_STATUS_BYTES_MAX, Missing, NodeStatus, STATUS_BYTES_MAX, STATUSES_MAX,
};
use crate::timing::{DOWN_RETENTION, PROPAGATION_TIME, REFUTE_INTERVAL_MIN};
use crate::types::fault::Fault;
use crate::types::health::Budget;
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::Body;
use crate::wire::tree::Kind;

/// The least by which a refutation raises the sequence number. Each boot adds its own offset, so that clones never
/// give two different records one version, which no comparison would notice.
const REFUTE_STEP_MIN: u64 = 1 << 16;

/// The statuses of all nodes, including this node once it has set a status.
pub(crate) struct Statuses {
    own: NodeStatus,
    /// The highest status version that a peer has attributed to this node.
    highest_claim: (u64, u64),
    /// See [`KnownBoots::reported`](crate::id::KnownBoots::reported).
    pub(crate) reported_boot: Option<u64>,
    refuted_at: Option<Time>,
    pub(crate) table: Table,
    /// Nodes with an update to forward, each with the peer that sent it.
    pending: BTreeMap<NodeId, Option<Peer>>,
    /// The last sent status of each pending node, used as its delta base.
    bases: BTreeMap<NodeId, NodeStatus>,
    pub(crate) pacing: Pacing,
    /// Time until which this node's last update, and correlated updates of other nodes, may be in flight.
    settled_at: Time,
    /// The broadcast trees for status batches.
    pub(crate) trees: Trees,
    own_peer: Peer,
    /// The member that collects all updates and broadcasts them.
    aggregator: NodeId,
    /// See [`crate::Input::Aggregator`].
    preferred: Option<NodeId>,
    /// Number of batches that this node has broadcast.
    batch_count: u64,
    /// The number of the last batch from each other aggregator. Its boots count apart, because one from a restored
    /// disk sorts below its predecessors.
    last_batches: BTreeMap<Peer, u64>,
    /// Boot ids with an outstanding request, and the time of that request.
    requested: BTreeMap<u32, Time>,
    /// Limits the version lists that an overloaded node sends.
    comparisons: Budget,
    /// See [`backup`].
    backups: BTreeMap<NodeId, NodeStatus>,
    /// The table's count of changes at the last [`flood`] to each peer.
    flooded: BTreeMap<Peer, u64>,
    details: DetailsRelay,
}

impl Statuses {
    pub(crate) fn new(own: Peer, is_ephemeral: bool) -> Statuses {
        let own_peer = own;
        let own = NodeStatus {
            node: own_peer.node,
            boot: own_peer.boot,
            seq: 0,
            bytes: Bytes::new(),
            is_ephemeral,
        };
        let highest_claim = own.version();
        Statuses {
            own,
            highest_claim,
            reported_boot: None,
            refuted_at: None,
            table: Table::new(),
            pending: BTreeMap::new(),
            bases: BTreeMap::new(),
            pacing: Pacing::default(),
            settled_at: Time::ZERO,
            trees: Trees::new(Kind::Statuses, own_peer.node),
            own_peer,
            aggregator: own_peer.node,
            preferred: None,
            batch_count: 0,
            last_batches: BTreeMap::new(),
            requested: BTreeMap::new(),
            comparisons: Budget::default(),
            backups: BTreeMap::new(),
            flooded: BTreeMap::new(),
            details: DetailsRelay::default(),
        }
    }

    /// Sets this node's status. Does nothing if it is unchanged.
    pub(crate) fn set(&mut self, mut bytes: Bytes, fx: &mut Effects<'_>) {
        bytes.truncate(STATUS_BYTES_MAX);
        if self.own.seq > 0 && self.own.bytes == bytes {
            return;
        }
        let (boot, seq) = self.next_version();
        let new = NodeStatus { boot, seq, bytes, ..self.own.clone() };
        let old = std::mem::replace(&mut self.own, new);
        self.settled_at = fx.now.plus(PROPAGATION_TIME);
        self.enqueue(old, None, fx);
    }

    /// Queues the update that replaced `old`, and arms the flush timer.
    fn enqueue(&mut self, old: NodeStatus, from: Option<Peer>, fx: &mut Effects<'_>) {
        let update = match from {
            _ if self.details.is_recipient(&old.node) => Update::Request,
            Some(_) => Update::Relayed,
            None => Update::Own,
        };
        self.pending.insert(old.node, from);
        if old.seq > 0 {
            self.bases.entry(old.node).or_insert(old);
        }
        self.schedule(update, fx);
    }

    fn schedule(&mut self, update: Update, fx: &mut Effects<'_>) {
        self.pacing.schedule(update, self.aggregator == self.own_peer.node, self.table.len(), fx);
    }

    /// See [`crate::Input::ExpediteStatus`].
    pub(crate) fn expedite(&mut self, fx: &mut Effects<'_>) {
        if self.pending.contains_key(&self.own.node) {
            self.schedule(Update::Awaited, fx);
        }
    }

    /// Sends a newly connected peer the status checksum and the down nodes with their downtimes.
    pub(crate) fn on_connected(&self, to: Peer, fx: &mut Effects<'_>) {
        self.send_checksum(to, fx);
        let reports =
            self.table.down().filter(|(status, _)| !status.is_ephemeral).map(|(status, down)| {
                let down_ms = u64::try_from(down.downtime(fx.now).as_millis()).unwrap_or(u64::MAX);
                Missing { down_ms, status: status.clone() }
            });
        let reports: Vec<Missing> = reports.collect();
        for part in frames(reports, |report| &report.status) {
            fx.send(to, Body::Missing(part), Class::Member);
        }
    }

    /// Tells a newly connected peer which other boot of it is known here, before its new status replaces that.
    pub(crate) fn send_other_boot(&self, to: Peer, fx: &mut Effects<'_>) {
        if let Some(known) = self.table.get(&to.node).filter(|known| known.boot != to.boot) {
            let status = NodeStatus { bytes: Bytes::new(), ..*known };
            // The class of heartbeats and events, which must not overtake it.
            fx.send(to, Body::Missing(vec![Missing { down_ms: 0, status }]), Class::Event);
        }
    }

    fn note_own_boot(&mut self, status: &NodeStatus) {
        if status.node == self.own_peer.node && status.boot != self.own_peer.boot {
            self.reported_boot = self.reported_boot.max(Some(status.boot));
        }
    }

    /// Merges a peer's list of down nodes. Local observations take precedence.
    pub(crate) fn on_down_nodes(
        &mut self,
        peer: Peer,
        records: Vec<Missing>,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) {
        if let Some(fault) = check_limits(records.iter().map(|report| &report.status)) {
            return fx.fault(peer, fault);
        }
        for Missing { down_ms, status } in records {
            self.note_own_boot(&status);
            let (node, downtime) = (status.node, Duration::from_millis(down_ms));
            let is_down =
                node != self.own.node && !alive.contains_key(&node) && downtime < DOWN_RETENTION;
            if is_down && self.table.reserve(&node, fx.config.membership.members_max) {
                self.table.insert_down(status, downtime, fx.now);
            }
        }
    }

    /// Handles full records from anti-entropy. They are forwarded toward the aggregator, because the regular
    /// update may be routed through this node and would then be dropped as a duplicate. A bulk catch-up is
    /// not forwarded: either the frame is full, or this node is not in the aggregator's tree yet.
    pub(crate) fn on_records(
        &mut self,
        peer: Peer,
        records: Vec<NodeStatus>,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) {
        let is_in_tree =
            self.aggregator == self.own_peer.node || self.trees.parent(&self.aggregator).is_some();
        let is_catch_up = !is_in_tree || records.len() == STATUSES_MAX;
        match check_limits(records.iter()) {
            Some(fault) => fx.fault(peer, fault),
            None => self.merge(peer, records, is_catch_up, alive, fx),
        }
    }

    /// Merges newer records and forwards them, unless `is_disseminated`: other nodes already have them or
    /// will get them through anti-entropy.
    fn merge(
        &mut self,
        peer: Peer,
        records: Vec<NodeStatus>,
        is_disseminated: bool,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) {
        for status in records {
            if status.node == self.own.node {
                self.note_own_boot(&status);
                if self.refute(&status, fx.now) {
                    // Send the full record, because peers have no common delta base.
                    self.bases.remove(&self.own.node);
                    let empty = NodeStatus { seq: 0, ..self.own.clone() };
                    self.enqueue(empty, None, fx);
                }
                continue;
            }
            let node = status.node;
            if self.table.get(&node).is_some_and(|known| known.version() >= status.version())
                || !self.table.reserve(&node, fx.config.membership.members_max)
            {
                continue;
            }
            let empty = NodeStatus { seq: 0, bytes: Bytes::new(), ..status };
            let old = self.table.insert(status, alive.contains_key(&node), fx.now);
            if is_disseminated {
                self.pending.remove(&node);
                self.bases.remove(&node);
            } else {
                self.enqueue(old.unwrap_or(empty), Some(peer), fx);
            }
        }
    }

    /// Makes `node` the aggregator while it is a member, and otherwise the member with the lowest id.
    pub(crate) fn prefer(&mut self, node: Option<NodeId>, alive: &BTreeMap<NodeId, Member>) {
        let own = self.own_peer.node;
        let lowest = alive.keys().next().map_or(own, |first| own.min(*first));
        self.preferred = node;
        self.aggregator =
            node.filter(|node| *node == own || alive.contains_key(node)).unwrap_or(lowest);
    }

    /// Updates the aggregator and the liveness of the `changed` nodes.
    pub(crate) fn on_members_changed(
        &mut self,
        changed: impl IntoIterator<Item = NodeId>,
        alive: &BTreeMap<NodeId, Member>,
        now: Time,
    ) {
        self.prefer(self.preferred, alive);
        changed
            .into_iter()
            .for_each(|node| self.table.set_member(node, alive.contains_key(&node), now));
    }

    /// Refutes a record of this node that is newer than its own, due to a restored disk, a clone or a forgery.
    /// As in SWIM, the node raises its version above the claim. Returns whether there is a record to send.
    fn refute(&mut self, claim: &NodeStatus, now: Time) -> bool {
        if claim.version() <= self.own.version() || *claim == self.own {
            return false;
        }
        self.highest_claim = self.highest_claim.max(claim.version());
        let too_soon = self.refuted_at.is_some_and(|last| now.since(last) < REFUTE_INTERVAL_MIN);
        if self.own.seq == 0 || too_soon {
            return false;
        }
        self.refuted_at = Some(now);
        (self.own.boot, self.own.seq) = self.next_version();
        true
    }

    /// Returns a version above every known version of this node's status, barring overflow.
    fn next_version(&self) -> (u64, u64) {
        let (boot, seq) = self.own.version().max(self.highest_claim);
        let is_refutation = self.highest_claim > self.own.version();
        let step = if is_refutation { REFUTE_STEP_MIN + self.own_peer.boot % (1 << 24) } else { 1 };
        match seq.checked_add(step) {
            Some(seq) => (boot, seq),
            None => (boot.saturating_add(1), 1),
        }
    }

    pub(crate) fn get(&self, node: &NodeId) -> Option<&NodeStatus> {
        if *node == self.own.node {
            return Some(&self.own).filter(|own| own.seq > 0);
        }
        self.table.get(node)
    }
}

/// Splits records into lists that fit a frame. A long status gets its own frame.
fn frames<T>(records: Vec<T>, status: impl Fn(&T) -> &NodeStatus) -> Vec<Vec<T>> {
    let is_long = |record: &T| status(record).bytes.len() > LEGACY_STATUS_BYTES_MAX;
    let mut frames: Vec<Vec<T>> = Vec::new();
    for record in records {
        match frames.last_mut() {
            Some(last)
                if last.len() < STATUSES_MAX && !is_long(&record) && !last.iter().any(is_long) =>
            {
                last.push(record)
            }
            _ => frames.push(vec![record]),
        }
    }
    frames
}

/// Returns a fault if a peer's records exceed the count or size limit.
fn check_limits<'a>(records: impl ExactSizeIterator<Item = &'a NodeStatus>) -> Option<Fault> {
    let (count, longest) =
        (records.len(), records.map(|status| status.bytes.len()).max().unwrap_or(0));
    let limits = [
        ("node statuses in a frame", count, STATUSES_MAX),
        ("node status bytes", longest, STATUS_BYTES_MAX),
    ];
    limits
        .into_iter()
        .find(|(_, actual, max)| actual > max)
        .map(|(subject, actual, max)| over_limit(subject, actual, max))
}

fn over_limit(subject: &'static str, actual: usize, max: usize) -> Fault {
    Fault::OverLimit { subject, actual: actual as u64, max: max as u64 }
}

#[cfg(test)]
mod tests;

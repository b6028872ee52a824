//! Status dissemination: updates are aggregated up a tree to one node and broadcast back down.
//!
//! During a rollout every node's status changes, and every node needs all the others'. All-to-all gossip
//! would flood the fleet with small messages. Instead the *aggregator*, a controller or else the lowest id,
//! collects the updates and broadcasts them in batches along its own tree. Updates travel up the same tree. A
//! node that has no parent in the tree yet sends to all its peers.

use std::collections::BTreeMap;

use super::{Statuses, over_limit};
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::records::status::{NodeStatus, STATUS_BYTES_MAX};
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::wire::changes::{Change, Dictionary, StatusUpdates};
use crate::wire::frame::Body;

/// Maximum size of the records and deltas in a message. A single entry may exceed it.
const UPDATES_BYTES_MAX: usize = 40 * 1024;
/// Maximum number of aggregators' boots whose last batch is tracked. Several send only briefly, during a handover.
const AGGREGATORS_MAX: usize = 16;

impl Statuses {
    /// Sends the pending updates. `flood` bypasses the aggregator and sends them to all peers.
    pub(crate) fn send_pending(&mut self, to: &[Peer], flood: bool, fx: &mut Effects<'_>) {
        self.pacing.on_sent();
        let (pending, mut bases) =
            (std::mem::take(&mut self.pending), std::mem::take(&mut self.bases));
        if flood {
            // Send full records: a peer without the delta base could no longer request them.
            bases.clear();
        }
        if self.aggregator == self.own_peer.node {
            for updates in self.encode_updates(&pending, &bases, None) {
                self.batch_count += 1;
                let number = self.batch_count;
                let batch = Body::PackedStatusBatch {
                    aggregator: self.own_peer,
                    number,
                    packed: (&updates).into(),
                };
                self.relay(self.own_peer.node, &batch, None, to, fx);
            }
            // A batch goes only to the eager peers.
            if !flood {
                return;
            }
        }
        let parent = self.trees.parent(&self.aggregator).filter(|_| !flood);
        for peer in parent.map_or(to.to_vec(), |parent| vec![parent]) {
            for updates in self.encode_updates(&pending, &bases, Some(peer)) {
                fx.send(peer, Body::StatusUpdates(updates), Class::Bulk);
            }
        }
    }

    /// Encodes the pending updates as messages, excluding updates received from `to`.
    fn encode_updates(
        &self,
        pending: &BTreeMap<NodeId, Option<Peer>>,
        bases: &BTreeMap<NodeId, NodeStatus>,
        to: Option<Peer>,
    ) -> Vec<StatusUpdates> {
        let (mut messages, mut bytes, mut dictionary) =
            (Vec::<StatusUpdates>::new(), 0, Dictionary::default());
        let nodes = pending.iter().filter(|(_, from)| to.is_none() || **from != to);
        let nodes = nodes.map(|(node, _)| node);
        for status in nodes.filter_map(|node| self.get(node)) {
            if messages.is_empty() || bytes + status.bytes.len() > UPDATES_BYTES_MAX {
                messages.push(StatusUpdates::default());
                (bytes, dictionary) = (0, Dictionary::default());
            }
            let Some(last) = messages.last_mut() else { break };
            match bases.get(&status.node).filter(|old| old.boot == status.boot) {
                Some(old) => {
                    let change = Change::between(old, status, &mut dictionary);
                    bytes += change.patch.len() + 32;
                    last.changes.push(change);
                }
                None => {
                    bytes += status.bytes.len() + 64;
                    last.full.push(status.clone());
                }
            }
        }
        messages
    }

    fn relay(
        &self,
        aggregator: NodeId,
        batch: &Body,
        from: Option<Peer>,
        to: &[Peer],
        fx: &mut Effects<'_>,
    ) {
        let is_eager = |to: &&Peer| from != Some(**to) && self.trees.is_eager(to, &aggregator);
        to.iter().filter(is_eager).for_each(|to| fx.send(*to, batch.clone(), Class::Bulk));
    }

    /// Handles an aggregator's batch, and relays it unchanged if it is new.
    pub(crate) fn on_batch(
        &mut self,
        peer: Peer,
        (aggregator, number, updates): (Peer, u64, StatusUpdates),
        to: &[Peer],
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) {
        let node = aggregator.node;
        if node == self.own_peer.node
            || self.last_batches.get(&aggregator).is_some_and(|last| *last >= number)
        {
            return self.trees.on_duplicate(node, peer);
        }
        if self.last_batches.len() >= AGGREGATORS_MAX {
            self.last_batches.clear();
        }
        self.last_batches.insert(aggregator, number);
        self.trees.on_first_delivery(node, peer);
        let batch = Body::PackedStatusBatch { aggregator, number, packed: (&updates).into() };
        self.relay(node, &batch, Some(peer), to, fx);
        self.on_updates(peer, updates, true, alive, fx);
    }

    /// Applies a peer's updates. Forwards them toward the aggregator unless `is_disseminated`.
    pub(crate) fn on_updates(
        &mut self,
        peer: Peer,
        updates: StatusUpdates,
        is_disseminated: bool,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Effects<'_>,
    ) {
        let StatusUpdates { full: mut records, changes } = updates;
        if let Some(long) = records.iter().find(|status| status.bytes.len() > STATUS_BYTES_MAX) {
            return fx
                .fault(peer, over_limit("node status bytes", long.bytes.len(), STATUS_BYTES_MAX));
        }
        let (mut dictionary, mut missing) = (Dictionary::default(), Vec::new());
        for change in &changes {
            let mut known = self.by_boot_id(change.boot_id);
            match known.clone().find_map(|old| change.apply(old, &dictionary)) {
                Some(new) => records.push(new),
                None if known.clone().next().is_some()
                    && known.all(|old| old.seq >= change.seq) => {}
                None => missing.push(change.boot_id),
            }
            dictionary.add(&change.patch);
        }
        self.merge(peer, records, is_disseminated, alive, fx);
        self.request(peer, missing, fx);
    }
}

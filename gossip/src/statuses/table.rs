//! The statuses and liveness of other nodes.
//!
//! Checksums, the boot id index and the change log are updated incrementally, so that an idle node does no
//! work per member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::records::status::{Down, NodeStatus};
use crate::timing::{DOWN_RETENTION, EPHEMERAL_DOWN_RETENTION, JOIN_GRACE};
use crate::types::id::NodeId;
use crate::types::time::Time;
use crate::wire::changes::boot_id;

/// Number of boot id ranges, each with its own checksum.
pub(super) const RANGES: usize = 64;
const RANGE_BITS: u32 = u32::BITS - RANGES.ilog2();
/// Capacity of the change log. A reader that is further behind rescans the table.
const CHANGES_MAX: usize = 1_024;

/// The checksums of the live nodes' records, by boot id range.
#[derive(Clone, Copy)]
pub(super) struct Checksums(pub(super) [u64; RANGES]);

impl Checksums {
    pub(super) fn add(&mut self, status: &NodeStatus) {
        self.update(status, u64::wrapping_add);
    }

    fn update(&mut self, status: &NodeStatus, op: fn(u64, u64) -> u64) {
        let id = boot_id(&status.node, status.boot);
        let sum = &mut self.0[range_of(id)];
        *sum = op(*sum, mix((u64::from(id) << 32) ^ status.seq));
    }
}

pub(super) fn range_of(id: u32) -> usize {
    (id >> RANGE_BITS) as usize
}

/// SplitMix64's finalizer. A single multiplication would distribute over the sum, so two nodes that are each
/// one record ahead of the other would have equal checksums.
fn mix(z: u64) -> u64 {
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The status table. A node with a record is either alive or in `down`.
pub(crate) struct Table {
    known: BTreeMap<NodeId, NodeStatus>,
    down: BTreeMap<NodeId, Down>,
    /// Index by boot id, a 32-bit hash of node and boot. Ids may collide among thousands of nodes.
    boot_ids: BTreeSet<(u32, NodeId)>,
    pub(super) checksums: Checksums,
    /// The most recently changed nodes.
    changes: VecDeque<NodeId>,
    changes_count: u64,
}

impl Table {
    pub(super) fn new() -> Table {
        let (known, down, boot_ids, changes) = Default::default();
        Table {
            known,
            down,
            boot_ids,
            checksums: Checksums([0; RANGES]),
            changes,
            changes_count: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.known.keys()
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&NodeStatus> {
        self.known.get(node)
    }

    pub(super) fn by_boot_id(&self, id: u32) -> impl Iterator<Item = &NodeStatus> + Clone {
        self.by_boot_ids(id..=id)
    }

    fn by_boot_ids(
        &self,
        boot_ids: RangeInclusive<u32>,
    ) -> impl Iterator<Item = &NodeStatus> + Clone {
        let nodes = self
            .boot_ids
            .range((*boot_ids.start(), NodeId([0; 16]))..=(*boot_ids.end(), NodeId([u8::MAX; 16])));
        nodes.filter_map(|(_, node)| self.known.get(node))
    }

    /// Returns the records of the live nodes in one of the [`RANGES`].
    pub(super) fn alive_in(&self, range: usize) -> impl Iterator<Item = &NodeStatus> {
        let first = (range as u32) << RANGE_BITS;
        let all = self.by_boot_ids(first..=first | ((1 << RANGE_BITS) - 1));
        all.filter(|status| !self.down.contains_key(&status.node))
    }

    /// Returns whether a record of `node` fits. At the limit, evicts the record of a down node.
    pub(super) fn reserve(&mut self, node: &NodeId, count_max: usize) -> bool {
        if self.known.len() < count_max || self.known.contains_key(node) {
            return true;
        }
        self.down.keys().next().copied().map(|down| self.remove(down)).is_some()
    }

    /// Stores a newer record, and returns the one that it replaces.
    pub(super) fn insert(
        &mut self,
        status: NodeStatus,
        is_member: bool,
        now: Time,
    ) -> Option<NodeStatus> {
        let (node, boot) = (status.node, status.boot);
        if !is_member && !self.known.contains_key(&node) {
            self.down.insert(
                node,
                Down {
                    since: now,
                    prior_downtime: Duration::ZERO,
                    is_confirmed: false,
                    was_member: false,
                },
            );
        }
        let is_alive = !self.down.contains_key(&node);
        if is_alive {
            self.checksums.add(&status);
        }
        let old = self.known.insert(node, status);
        if let Some(old) = old.as_ref().filter(|_| is_alive) {
            self.checksums.update(old, u64::wrapping_sub);
        }
        if old.as_ref().is_none_or(|old| old.boot != boot) {
            old.iter().for_each(|old| _ = self.boot_ids.remove(&(boot_id(&node, old.boot), node)));
            self.boot_ids.insert((boot_id(&node, boot), node));
        }
        self.record_change(node);
        old
    }

    /// Stores a peer's report of a down node. Local observations take precedence.
    pub(super) fn insert_down(&mut self, status: NodeStatus, prior_downtime: Duration, now: Time) {
        let node = status.node;
        let down = self.down.get(&node);
        if down.map_or(self.known.contains_key(&node), |down| down.was_member) {
            // The node may have reported its stop while this one was cut off.
            if down.is_some()
                && self.known.get(&node).is_some_and(|known| known.version() < status.version())
            {
                self.insert(status, false, now);
            }
            return;
        }
        let prior_downtime =
            down.map_or(prior_downtime, |down| prior_downtime.max(down.downtime(now)));
        if self.known.get(&node).is_none_or(|known| known.version() < status.version()) {
            self.insert(status, false, now);
        }
        self.down.insert(
            node,
            Down { since: now, prior_downtime, is_confirmed: true, was_member: false },
        );
        self.record_change(node);
    }

    /// Records that a node has joined, restarted or gone down.
    pub(super) fn set_member(&mut self, node: NodeId, is_member: bool, now: Time) {
        self.record_change(node);
        let Some(status) = self.known.get(&node) else { return };
        if is_member && self.down.remove(&node).is_some() {
            self.checksums.add(status);
        } else if !is_member && !self.down.contains_key(&node) {
            self.checksums.update(status, u64::wrapping_sub);
            self.down.insert(
                node,
                Down {
                    since: now,
                    prior_downtime: Duration::ZERO,
                    is_confirmed: true,
                    was_member: true,
                },
            );
        }
    }

    /// Ends elapsed grace periods and removes down nodes whose retention has ended. O(down nodes).
    pub(crate) fn expire(&mut self, now: Time) {
        let (mut confirmed, mut expired) = (Vec::new(), Vec::new());
        for (node, down) in &mut self.down {
            if !down.is_confirmed && now.since(down.since) >= JOIN_GRACE {
                down.is_confirmed = true;
                confirmed.push(*node);
            }
            let is_ephemeral = self.known.get(node).is_some_and(|status| status.is_ephemeral);
            let retention = if is_ephemeral { EPHEMERAL_DOWN_RETENTION } else { DOWN_RETENTION };
            expired.extend((down.downtime(now) >= retention).then_some(*node));
        }
        confirmed.into_iter().for_each(|node| self.record_change(node));
        expired.into_iter().for_each(|node| self.remove(node));
    }

    /// Removes a down node.
    fn remove(&mut self, node: NodeId) {
        self.down.remove(&node);
        if let Some(old) = self.known.remove(&node) {
            self.boot_ids.remove(&(boot_id(&node, old.boot), node));
        }
        self.record_change(node);
    }

    /// Returns the nodes that are confirmed down.
    pub(crate) fn down(&self) -> impl Iterator<Item = (&NodeStatus, Down)> {
        let confirmed = self.down.iter().filter(|(_, down)| down.is_confirmed);
        confirmed.filter_map(|(node, down)| Some((self.known.get(node)?, *down)))
    }

    /// See [`crate::Replica::has_unlisted`].
    pub(crate) fn has_unlisted(&self) -> bool {
        self.down.values().any(|down| !down.is_confirmed)
    }

    pub(crate) fn down_since(&self, node: &NodeId) -> Option<Down> {
        self.down.get(node).copied().filter(|down| down.is_confirmed)
    }

    pub(super) fn record_change(&mut self, node: NodeId) {
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(node);
        self.changes_count += 1;
    }

    /// See [`crate::Replica::changes`].
    pub(crate) fn changes(&self, since: u64) -> (u64, Option<impl Iterator<Item = &NodeId>>) {
        let skipped = since.checked_sub(self.changes_count - self.changes.len() as u64);
        let skipped = skipped.filter(|_| since <= self.changes_count);
        (self.changes_count, skipped.map(|skipped| self.changes.range(skipped as usize..)))
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self, count_max: usize) {
        assert!(self.known.len() <= count_max && self.changes.len() <= CHANGES_MAX);
        assert_eq!(self.boot_ids.len(), self.known.len(), "indexed statuses");
        let mut checksums = Checksums([0; RANGES]);
        for (node, status) in &self.known {
            let id = boot_id(node, status.boot);
            assert!(self.boot_ids.contains(&(id, *node)), "the status of {node} is not indexed");
            if !self.down.contains_key(node) {
                checksums.add(status);
            }
        }
        assert_eq!(self.checksums.0, checksums.0, "checksums of the statuses");
        for node in self.down.keys() {
            assert!(self.known.contains_key(node), "{node} is down without a status");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_reports_do_not_move_the_time_of_a_failure() {
        let (mut table, node) = (Table::new(), NodeId([1; 16]));
        let status =
            NodeStatus { node, boot: 1, seq: 1, bytes: Vec::new().into(), is_ephemeral: false };
        for (now_ms, down_ms) in [(10_000, 4_000), (90_000, 83_000)] {
            let (downtime, now) = (Duration::from_millis(down_ms), Time::from_millis(now_ms));
            table.insert_down(status.clone(), downtime, now);
            assert_eq!(table.down_since(&node).unwrap().failed_at(), Time::from_millis(6_000));
        }
    }
}

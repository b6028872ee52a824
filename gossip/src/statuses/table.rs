//! The statuses of other nodes, and which of those are down.
//!
//! Sums, short names and the list of changes are updated with each record, so that a node at rest does no work
//! per member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::changes::run;
use crate::id::NodeId;
use crate::status::{DOWN_KEPT, Down, EPHEMERAL_DOWN_KEPT, NodeStatus};
use crate::time::Time;

/// How long a node of which others speak may take to become a member here. Statuses are faster than
/// membership: a node that has just joined is not down.
const JOINS_WITHIN: Duration = Duration::from_secs(5);
/// How many ranges of runs have a sum of their own.
pub(super) const RANGES: usize = 64;
const RANGE_BITS: u32 = u32::BITS - RANGES.ilog2();
/// Most changes that are remembered. A reader that is further behind reads the whole table.
const CHANGES_MAX: usize = 1_024;

/// The checksums of the live nodes' records, by range of runs.
#[derive(Clone, Copy)]
pub(super) struct Sums(pub(super) [u64; RANGES]);

impl Sums {
    pub(super) fn add(&mut self, status: &NodeStatus) {
        self.update(status, u64::wrapping_add);
    }

    fn update(&mut self, status: &NodeStatus, with: fn(u64, u64) -> u64) {
        let run = run(&status.node, status.boot);
        let sum = &mut self.0[range_of(run)];
        *sum = with(*sum, mix((u64::from(run) << 32) ^ status.seq));
    }
}

/// The range that a run belongs to.
pub(super) fn range_of(run: u32) -> usize {
    (run >> RANGE_BITS) as usize
}

/// SplitMix64's finaliser. One multiplication will not do: it distributes over the sum, and two nodes that are
/// each one record ahead of the other would never find out.
fn mix(z: u64) -> u64 {
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// See the [module](self). A node with a record is either alive or in `down`.
pub(crate) struct Table {
    known: BTreeMap<NodeId, NodeStatus>,
    down: BTreeMap<NodeId, Down>,
    /// The short name of each record's run. Among thousands of nodes, two may share one.
    runs: BTreeSet<(u32, NodeId)>,
    pub(super) sums: Sums,
    /// The nodes that changed last, and how many changes there have been.
    changes: VecDeque<NodeId>,
    changes_count: u64,
}

impl Table {
    pub(super) fn new() -> Table {
        let (known, down, runs, changes) = Default::default();
        Table { known, down, runs, sums: Sums([0; RANGES]), changes, changes_count: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&NodeStatus> {
        self.known.get(node)
    }

    /// The records whose runs have this short name.
    pub(super) fn of_run(&self, run: u32) -> impl Iterator<Item = &NodeStatus> + Clone {
        self.of_runs(run..=run)
    }

    fn of_runs(&self, runs: RangeInclusive<u32>) -> impl Iterator<Item = &NodeStatus> + Clone {
        let nodes = self
            .runs
            .range((*runs.start(), NodeId([0; 16]))..=(*runs.end(), NodeId([u8::MAX; 16])));
        nodes.filter_map(|(_, node)| self.known.get(node))
    }

    /// The records of the live nodes in one of the [`RANGES`].
    pub(super) fn alive_in(&self, range: usize) -> impl Iterator<Item = &NodeStatus> {
        let first = (range as u32) << RANGE_BITS;
        let all = self.of_runs(first..=first | ((1 << RANGE_BITS) - 1));
        all.filter(|status| !self.down.contains_key(&status.node))
    }

    /// Whether a record of this node may be stored. At the limit, those of down nodes make room.
    pub(super) fn make_room(&mut self, node: &NodeId, count_max: usize) -> bool {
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
                Down { since: now, before: Duration::ZERO, is_sure: false, was_member: false },
            );
        }
        let is_alive = !self.down.contains_key(&node);
        if is_alive {
            self.sums.add(&status);
        }
        let old = self.known.insert(node, status);
        if let Some(old) = old.as_ref().filter(|_| is_alive) {
            self.sums.update(old, u64::wrapping_sub);
        }
        if old.as_ref().is_none_or(|old| old.boot != boot) {
            old.iter().for_each(|old| _ = self.runs.remove(&(run(&node, old.boot), node)));
            self.runs.insert((run(&node, boot), node));
        }
        self.changed(node);
        old
    }

    /// Stores what a peer says of a node that has been down for some time. What this node saw itself stands.
    pub(super) fn insert_missing(&mut self, status: NodeStatus, before: Duration, now: Time) {
        let node = status.node;
        let down = self.down.get(&node);
        if down.map_or(self.known.contains_key(&node), |down| down.was_member) {
            return;
        }
        let before = down.map_or(before, |down| before.max(down.lasts(now)));
        if self.known.get(&node).is_none_or(|known| known.place() < status.place()) {
            self.insert(status, false, now);
        }
        self.down.insert(node, Down { since: now, before, is_sure: true, was_member: false });
        self.changed(node);
    }

    /// A node has joined, restarted or gone down.
    pub(super) fn set_member(&mut self, node: NodeId, is_member: bool, now: Time) {
        self.changed(node);
        let Some(status) = self.known.get(&node) else { return };
        if is_member && self.down.remove(&node).is_some() {
            self.sums.add(status);
        } else if !is_member && !self.down.contains_key(&node) {
            self.sums.update(status, u64::wrapping_sub);
            self.down.insert(
                node,
                Down { since: now, before: Duration::ZERO, is_sure: true, was_member: true },
            );
        }
    }

    /// Forgets the nodes that have been down for long. Linear in the nodes that are down.
    pub(crate) fn expire(&mut self, now: Time) {
        let (mut sure, mut forgotten) = (Vec::new(), Vec::new());
        for (node, down) in &mut self.down {
            if !down.is_sure && now.since(down.since) >= JOINS_WITHIN {
                down.is_sure = true;
                sure.push(*node);
            }
            let is_ephemeral = self.known.get(node).is_some_and(|status| status.is_ephemeral);
            let kept = if is_ephemeral { EPHEMERAL_DOWN_KEPT } else { DOWN_KEPT };
            forgotten.extend((down.lasts(now) >= kept).then_some(*node));
        }
        sure.into_iter().for_each(|node| self.changed(node));
        forgotten.into_iter().for_each(|node| self.remove(node));
    }

    /// Forgets a node that is down.
    fn remove(&mut self, node: NodeId) {
        self.down.remove(&node);
        if let Some(old) = self.known.remove(&node) {
            self.runs.remove(&(run(&node, old.boot), node));
        }
        self.changed(node);
    }

    /// The nodes that are down, and since when.
    pub(crate) fn down(&self) -> impl Iterator<Item = (&NodeStatus, Down)> {
        let sure = self.down.iter().filter(|(_, down)| down.is_sure);
        sure.filter_map(|(node, down)| Some((self.known.get(node)?, *down)))
    }

    /// See [`crate::Replica::has_unlisted`].
    pub(crate) fn has_unlisted(&self) -> bool {
        self.down.values().any(|down| !down.is_sure)
    }

    pub(crate) fn down_since(&self, node: &NodeId) -> Option<Down> {
        self.down.get(node).copied().filter(|down| down.is_sure)
    }

    fn changed(&mut self, node: NodeId) {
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
}

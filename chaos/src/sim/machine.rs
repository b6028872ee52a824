//! Machine faults: lost, copied, reverted, corrupt, full or hung disks, low memory, and clock jumps.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;

use super::disk::Disk;
use super::rng::Rng;
use super::trust::node_key;
use super::world::{SimEvent, World};
use crate::history::Observation;

/// Minimum time from a disk loss or a healed partition to the next disk loss, so that accepted events can
/// replicate.
pub(super) const LOSS_INTERVAL: Duration = Duration::from_secs(20);

/// Initial wall-clock time, in milliseconds since the Unix epoch.
pub(super) const START_MS: u64 = 1_900_000_000_000;
/// Maximum forward skew of a wall clock.
const SKEW_MS_MAX: u64 = 10 * 3_600_000;

impl World {
    pub(super) fn wall_ms(&self, index: usize) -> u64 {
        let ahead = if self.config.clocks_jump { self.nodes[index].wall_ahead_ms } else { 0 };
        START_MS + self.now.as_millis() + ahead
    }

    pub(super) fn jump_clock(&mut self, index: usize, rng: &mut Rng) -> bool {
        self.nodes[index].wall_ahead_ms = rng.between(0, SKEW_MS_MAX);
        true
    }

    /// Destroys a host's disk, with any unreplicated data. Returns false if the host is down, the network is
    /// partitioned, or [`LOSS_INTERVAL`] has not passed. Month and elastic runs have few other faults, and
    /// check only the first condition.
    fn lose_disk(&mut self, index: usize) -> bool {
        let has_churn = self.config.epoch.is_some() || self.config.is_elastic;
        let is_too_soon = self.network.is_split() || self.now.since(self.last_loss) < LOSS_INTERVAL;
        if !self.nodes[index].is_up() || (is_too_soon && !has_churn) {
            return false;
        }
        self.last_loss = self.now;
        self.strand_poller(index);
        self.crash(index);
        self.end_game(index);
        self.record(Observation::Replaced { host: self.nodes[index].own.node });
        self.last_host += 1;
        true
    }

    /// Permanently replaces a host by one with the same address and an empty disk.
    pub(super) fn replace(&mut self, index: usize) -> bool {
        let is_lost = self.lose_disk(index);
        if is_lost {
            self.counts.replaced += 1;
            let disk = Disk::new(node_key(self.seed, self.last_host));
            self.nodes[index].replace_disk(disk, self.last_host);
        }
        is_lost
    }

    pub(super) fn take_snapshot(&mut self, index: usize) -> bool {
        let node = &mut self.nodes[index];
        node.snapshot = Some(Box::new(node.disk.copy()));
        true
    }

    /// Reverts a disk to its snapshot.
    pub(super) fn rewind(&mut self, index: usize) -> bool {
        let Some(snapshot) = self.nodes[index].snapshot.clone() else {
            return false;
        };
        let is_lost = self.lose_disk(index);
        if is_lost {
            self.nodes[index].replace_disk(*snapshot, self.last_host);
        }
        is_lost
    }

    /// Overwrites a disk with a copy of another host's, including its key. That host is often stopped for the
    /// copy, so that both start again with the same count of starts.
    pub(super) fn clone_disk(&mut self, from: usize, to: usize, rng: &mut Rng) -> bool {
        let is_lost = from != to && self.lose_disk(to);
        if is_lost {
            let source = &self.nodes[from];
            if source.is_up() && !source.has_blocked_writes(self.now) && rng.percent(50) {
                self.crash(from);
            }
            let disk = self.nodes[from].disk.copy();
            self.nodes[to].replace_disk(disk, self.last_host);
        }
        is_lost
    }

    /// Corrupts a file of which another node has an intact copy. Files of the live version are exempt,
    /// because they are needed to rebuild its image after a power failure.
    pub(super) fn corrupt_file(&mut self, index: usize, rng: &mut Rng) -> bool {
        let node = &self.nodes[index];
        if !node.is_up() {
            return false;
        }
        let is_live = |file: &Digest| {
            let mut live = node.live.values().map(|(_, bundle)| bundle);
            live.any(|live| live == file || self.coordinator.blobs_of(live).contains(file))
        };
        let is_elsewhere = |file: &Digest| {
            let mut others = self.nodes.iter().filter(|other| other.index != index);
            others.any(|other| other.disk.is_intact(file))
        };
        let files = node.disk.files().filter(|file| !is_live(file) && is_elsewhere(file));
        let files: Vec<Digest> = files.copied().collect();
        let Some(file) = files.get(rng.below(files.len())) else {
            return false;
        };
        self.nodes[index].disk.corrupt(file, rng);
        true
    }

    pub(super) fn fill_disk(&mut self, index: usize) -> bool {
        self.nodes[index].disk.is_full = true;
        self.schedule_shortage_end(index)
    }

    /// Blocks a disk's writes. The node accepts new data meanwhile, as it does until it notices the hang.
    pub(super) fn hang_disk(&mut self, index: usize) -> bool {
        let until = self.now.plus(self.rng.around(self.faults.shortage_for));
        let (node, faults_end) = (&mut self.nodes[index], Time::ZERO.plus(self.config.duration));
        node.disk_busy_until = node.disk_busy_until.max(until.min(faults_end));
        true
    }

    pub(super) fn exhaust_memory(&mut self, index: usize) -> bool {
        self.nodes[index].is_out_of_memory = true;
        self.schedule_shortage_end(index)
    }

    fn schedule_shortage_end(&mut self, index: usize) -> bool {
        let duration = self.rng.around(self.faults.shortage_for);
        self.after(duration, SimEvent::EndShortage { node: index });
        true
    }

    /// Frees disk space and memory, and resumes blocked writes.
    pub(super) fn end_shortage(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.is_out_of_memory = false;
        node.disk.is_full = false;
        let (waiting, boot) = (std::mem::take(&mut node.waiting_syncs), node.boot);
        for _ in 0..waiting {
            let delay = self.rng.duration(self.faults.disk_delay);
            let node = &mut self.nodes[index];
            node.disk_busy_until = node.disk_busy_until.max(self.now).plus(delay);
            node.backlog_synced_at = node.disk_busy_until;
            self.queue.add(node.disk_busy_until, SimEvent::Synced { node: index, boot });
        }
    }

    pub(super) fn fail_next_sync(&mut self, index: usize) -> bool {
        self.nodes[index].next_sync_fails = true;
        true
    }
}

//! Machine faults: lost, copied, reverted, corrupt or full disks, low memory, and clock jumps.

use std::time::Duration;

use cairn_merkle::Digest;

use super::chance::Chance;
use super::disk::Disk;
use super::trust::node_key;
use super::world::{Happening, World};
use crate::history::Happened;

/// After a disk was lost or a partition healed, everybody has time to learn what was accepted before the
/// next disk goes.
pub(super) const LOSSES_APART: Duration = Duration::from_secs(20);

/// What wall clocks show at the start, in milliseconds since the Unix epoch.
pub(super) const BEGAN_MS: u64 = 1_900_000_000_000;
/// The most that one is ahead.
const AHEAD_MS_MAX: u64 = 10 * 3_600_000;

impl World {
    /// What a machine's wall clock shows.
    pub(super) fn wall_ms(&self, index: usize) -> u64 {
        let ahead = if self.config.clocks_jump { self.nodes[index].wall_ahead_ms } else { 0 };
        BEGAN_MS + self.now.as_millis() + ahead
    }

    pub(super) fn jump_clock(&mut self, index: usize, dice: &mut Chance) -> bool {
        self.nodes[index].wall_ahead_ms = dice.between(0, AHEAD_MS_MAX);
        true
    }

    /// A disk is gone, and with it what only this host had. False when that must not be now: in the
    /// month hosts go whenever they like, because nothing else does.
    fn lose_disk(&mut self, index: usize) -> bool {
        let is_month = self.config.epoch.is_some() || self.config.is_elastic;
        let is_bad_moment =
            self.network.is_split() || self.now.since(self.last_loss) < LOSSES_APART;
        if !self.nodes[index].is_up() || (is_bad_moment && !is_month) {
            return false;
        }
        self.last_loss = self.now;
        self.strand_poller(index);
        self.crash(index);
        self.end_game(index);
        self.record(Happened::Replaced { host: self.nodes[index].own.node });
        self.hosts += 1;
        true
    }

    /// A host is gone for good. Another one takes its address, with an empty disk.
    pub(super) fn replace(&mut self, index: usize) -> bool {
        let is_lost = self.lose_disk(index);
        if is_lost {
            self.counts.replaced += 1;
            let disk = Disk::new(node_key(self.seed, self.hosts));
            self.nodes[index].take_disk(disk, self.hosts);
        }
        is_lost
    }

    pub(super) fn take_snapshot(&mut self, index: usize) -> bool {
        let node = &mut self.nodes[index];
        node.snapshot = Some(Box::new(node.disk.copy()));
        true
    }

    /// The disk is what it was when it was copied.
    pub(super) fn rewind(&mut self, index: usize) -> bool {
        let Some(snapshot) = self.nodes[index].snapshot.clone() else {
            return false;
        };
        let is_lost = self.lose_disk(index);
        if is_lost {
            self.nodes[index].take_disk(*snapshot, self.hosts);
        }
        is_lost
    }

    /// Another host's disk was copied, key and all.
    pub(super) fn clone_disk(&mut self, from: usize, to: usize) -> bool {
        let is_lost = from != to && self.lose_disk(to);
        if is_lost {
            let disk = self.nodes[from].disk.copy();
            self.nodes[to].take_disk(disk, self.hosts);
        }
        is_lost
    }

    /// A file is damaged of which another node has a sound copy, but none of what is live: that must be
    /// there when the next power failure takes the image.
    pub(super) fn rot(&mut self, index: usize, dice: &mut Chance) -> bool {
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
            others.any(|other| other.disk.is_sound(file))
        };
        let files = node.disk.files().filter(|file| !is_live(file) && is_elsewhere(file));
        let files: Vec<Digest> = files.copied().collect();
        let Some(file) = files.get(dice.below(files.len())) else {
            return false;
        };
        self.nodes[index].disk.rot(file, dice);
        true
    }

    pub(super) fn fill_disk(&mut self, index: usize) -> bool {
        self.nodes[index].disk.is_full = true;
        self.relieve_soon(index)
    }

    pub(super) fn starve(&mut self, index: usize) -> bool {
        self.nodes[index].is_starved = true;
        self.relieve_soon(index)
    }

    fn relieve_soon(&mut self, index: usize) -> bool {
        let lasts = self.chance.around(self.faults.short_for);
        self.after(lasts, Happening::Relieve { node: index });
        true
    }

    /// Somebody made room, on the disk and in memory.
    pub(super) fn relieve(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.is_starved = false;
        node.disk.is_full = false;
        let (waiting, life) = (std::mem::take(&mut node.waiting_syncs), node.life);
        for _ in 0..waiting {
            let takes = self.chance.duration(self.faults.disk_delay);
            let node = &mut self.nodes[index];
            node.disk_free = node.disk_free.max(self.now).plus(takes);
            node.caught_up = node.disk_free;
            self.queue.add(node.disk_free, Happening::Synced { node: index, life });
        }
    }

    pub(super) fn fail_next_sync(&mut self, index: usize) -> bool {
        self.nodes[index].next_sync_fails = true;
        true
    }
}

//! Periodic inspection of the nodes: the size of their state, and whether their tries agree.

use super::coordinator::EPOCHS_KEPT;
use super::network::OUTBOX_BYTES_MAX;
use super::world::World;
use crate::history::{Observation, Quantity};
use crate::invariant::i17_merkle_diff;

/// Limits are checked before admission, so the last admitted item may exceed them.
const OVERSHOOT_BYTES: u64 = 64 << 10;

impl World {
    /// Compares two nodes' tries by exchange and by brute force (I17), and measures all nodes.
    pub(super) fn inspect(&mut self, (local, remote): (usize, usize)) {
        if let (Some(local), Some(remote)) = (&self.nodes[local].agent, &self.nodes[remote].agent) {
            let (local, remote) = (local.replica().trie(), remote.replica().trie());
            i17_merkle_diff::check(local, remote, self.now, &mut self.violations);
        }
        self.coordinator.save_batch(self.nodes[local].disk.oldest());
        for index in 0..self.nodes.len() {
            self.peak_sizes.measure(&self.nodes[index]);
            self.measure(index);
        }
    }

    fn measure(&mut self, index: usize) {
        let outbox_peak = std::mem::take(&mut self.nodes[index].outbox_peak);
        let node = &self.nodes[index];
        let (Some(agent), Some((epoch, _))) = (&node.agent, node.epoch(self.now)) else {
            return;
        };
        let (replica, host) = (agent.replica(), node.host);
        let (stats, config) = (replica.stats(), replica.config());
        let oldest = epoch.number.saturating_sub(EPOCHS_KEPT);
        let alive = self.streams.range(oldest..).map(|(_, streams)| streams.len() as u64).sum();
        let with_slack = |bytes: usize| bytes as u64 + OVERSHOOT_BYTES;
        for (resource, amount, limit) in [
            (Quantity::Entries("streams in its vector"), replica.vector().len() as u64, alive),
            (
                Quantity::Bytes("frames for one peer"),
                outbox_peak as u64,
                with_slack(OUTBOX_BYTES_MAX),
            ),
            (
                Quantity::Bytes("events awaiting dependencies"),
                stats.window_bytes,
                with_slack(config.buffers.window_bytes_max),
            ),
            (
                Quantity::Bytes("unfinished content"),
                stats.assembly_bytes,
                config.content.assembly_bytes_max + OVERSHOOT_BYTES,
            ),
        ] {
            self.record(Observation::Usage { node: host, resource, amount, limit });
        }
    }
}

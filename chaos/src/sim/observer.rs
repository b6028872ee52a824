//! An observer that periodically inspects the nodes: the size of their state, and whether their tries
//! agree.

use super::coordinator::EPOCHS_KEPT;
use super::outbox::OUTBOX_BYTES_MAX;
use super::world::World;
use crate::history::{Happened, Quantity};
use crate::invariant::i17_merkle_diff;

/// A limit says when nothing more is taken: the last that was may reach beyond it.
const OVERSHOOT_BYTES: u64 = 64 << 10;

impl World {
    /// Compares two nodes' tries by exchange and by brute force (I17), and measures all nodes.
    pub(super) fn look(&mut self, (local, remote): (usize, usize)) {
        if let (Some(local), Some(remote)) = (&self.nodes[local].agent, &self.nodes[remote].agent) {
            let (local, remote) = (local.replica().trie(), remote.replica().trie());
            i17_merkle_diff::check(local, remote, self.now, &mut self.violations);
        }
        self.coordinator.remember(self.nodes[local].disk.oldest());
        for index in 0..self.nodes.len() {
            self.largest.measure(&self.nodes[index]);
            self.measure(index);
        }
    }

    fn measure(&mut self, index: usize) {
        let most_waiting = std::mem::take(&mut self.nodes[index].most_waiting);
        let node = &self.nodes[index];
        let (Some(agent), Some((epoch, _))) = (&node.agent, node.epoch(self.now)) else {
            return;
        };
        let (replica, host) = (agent.replica(), node.host);
        let (stats, config) = (replica.stats(), replica.config());
        let oldest = epoch.number.saturating_sub(EPOCHS_KEPT);
        let alive = self.begun.range(oldest..).map(|(_, lives)| lives.len() as u64).sum();
        let beside = |bytes: usize| bytes as u64 + OVERSHOOT_BYTES;
        for (what, amount, limit) in [
            (Quantity::Names("lives in its vector"), replica.vector().len() as u64, alive),
            (Quantity::Bytes("frames for one peer"), most_waiting as u64, beside(OUTBOX_BYTES_MAX)),
            (
                Quantity::Bytes("events that wait for their causes"),
                stats.window_bytes,
                beside(config.window_bytes_max),
            ),
            (
                Quantity::Bytes("unfinished content"),
                stats.assembly_bytes,
                config.assembly_bytes_max + OVERSHOOT_BYTES,
            ),
        ] {
            self.record(Happened::Kept { node: host, what, amount, limit });
        }
    }
}

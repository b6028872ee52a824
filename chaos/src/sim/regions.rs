//! Three regions, and the latency between machines.

use std::time::Duration;

use super::rng::Rng;

/// One-way latency between regions, in microseconds.
const LATENCY_MICROS: [[u64; 3]; 3] =
    [[5_000, 40_000, 65_000], [40_000, 5_000, 90_000], [65_000, 90_000, 5_000]];

/// Returns a node's region. Nodes are assigned round-robin.
pub(crate) fn region(node: usize) -> usize {
    node % LATENCY_MICROS.len()
}

/// Returns the one-way latency between two nodes, with up to 5 % jitter.
pub(crate) fn latency(from: usize, to: usize, rng: &mut Rng) -> Duration {
    let base = LATENCY_MICROS[region(from)][region(to)];
    Duration::from_micros(base + rng.between(0, base / 20))
}

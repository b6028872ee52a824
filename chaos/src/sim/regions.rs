//! Three regions, and the latency between machines.

use std::time::Duration;

use super::chance::Chance;

/// One way, in microseconds, between two regions.
const APART: [[u64; 3]; 3] =
    [[5_000, 40_000, 65_000], [40_000, 5_000, 90_000], [65_000, 90_000, 5_000]];

/// A node's region: neighbours by number are in different ones.
pub(crate) fn region(node: usize) -> usize {
    node % APART.len()
}

/// How long something travels from one node to another; up to 5 % more than the distance takes.
pub(crate) fn latency(from: usize, to: usize, chance: &mut Chance) -> Duration {
    let apart = APART[region(from)][region(to)];
    Duration::from_micros(apart + chance.between(0, apart / 20))
}

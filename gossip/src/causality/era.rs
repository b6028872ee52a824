//! Eras separate a fleet's history from that of nodes which wrongly assumed that they were founding a new
//! fleet.
//!
//! A new node that finds no established peer starts an era: it advances its Lamport clock to a value derived
//! from its wall clock, and gossips that value. A batch of a lower era was therefore published by a node that
//! had not received the value, even indirectly. Only for such a batch does a consumer compare wall clocks to
//! decide whether it predates the [subscription](crate::causality::cursor::Subscribed). Among nodes that have been in
//! contact, clocks never affect delivery.

/// The low bits of a Lamport time, which count batches. An overflow merely starts another era.
const COUNTER_BITS: u32 = 24;

/// The era of a Lamport time: about the second since the Unix epoch at which it started. Fleets
/// that were founded before release 0.6 count from 0.
pub fn of(lamport: u64) -> u64 {
    lamport >> COUNTER_BITS
}

/// The first Lamport time of an era that starts at this wall clock time.
pub(crate) fn starting_at(wall_ms: u64) -> u64 {
    (wall_ms / 1_000) << COUNTER_BITS
}

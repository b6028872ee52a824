//! Replica metrics.

/// Monotonic counters since startup, and two gauges. Cheap to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Locally published events that are durable.
    pub published: u64,
    /// Delivered events, including locally published events.
    pub delivered: u64,
    /// Events suppressed because of a duplicate key.
    pub suppressed: u64,
    pub duplicates: u64,
    /// Batches rejected because their epoch is below the GC horizon.
    pub expired: u64,
    pub relayed: u64,
    /// Received batches dropped because a buffer was full. Anti-entropy resends them.
    pub window_dropped: u64,
    /// Batches sent to peers as anti-entropy repair.
    pub repaired: u64,
    /// Trie comparisons started.
    pub diffs: u64,
    pub chunks_served: u64,
    pub chunks_received: u64,
    /// Chunk requests retried after a timeout.
    pub chunk_timeouts: u64,
    /// Protocol violations by peers.
    pub faults: u64,
    /// Gauge: bytes of batches waiting for causal dependencies.
    pub window_bytes: u64,
    /// Gauge: bytes of content being reassembled.
    pub assembly_bytes: u64,
    /// Entries in the member list, including members that are down.
    pub member_entries: u64,
}

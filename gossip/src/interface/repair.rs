//! The report of an anti-entropy repair, from which the shell makes a span.

use std::time::Duration;

use cairn_merkle::Digest;

use crate::types::id::Peer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// A later comparison no longer found the difference.
    Repaired,
    /// The peer was not compared again.
    Interrupted,
    /// The difference has lasted for `AntiEntropyConfig::diverged_after`. Repairs continue.
    Diverged,
}

/// A difference from a peer, and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    pub peer: Peer,
    pub own_root: Digest,
    pub peer_root: Digest,
    /// The trie keys, for [`crate::Replica::record_name`].
    pub keys: Vec<Digest>,
    /// The time from the first comparison that found the difference to the last.
    pub open_for: Duration,
    pub outcome: RepairOutcome,
    /// The repairs since the previous report that the rate limit has omitted.
    pub omitted_count: u64,
}

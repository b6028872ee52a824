//! Parallel catch-up: several peers repair a lagging node at once, each sending the events of some
//! publishers.
//!
//! A publisher's stream incarnations continue each other, so they all come from the same peer. Events
//! that depend on another publisher's wait at the receiver, in a window larger than all the data that can
//! be in flight.

use serde::{Deserialize, Serialize};

use crate::types::id::NodeId;

/// Lag, in events, from which a node catches up from several peers.
pub(crate) const PARALLEL_LAG_MIN: u64 = 1_000;
/// Maximum number of peers that send concurrently.
pub(crate) const PARTS_MAX: usize = 4;

/// A shard of the publishers, selected by node id modulo `count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Zero-based shard index.
    pub index: u8,
    /// Number of shards.
    pub count: u8,
}

impl Default for Part {
    fn default() -> Part {
        Part::ALL
    }
}

impl Part {
    pub const ALL: Part = Part { index: 0, count: 1 };

    /// Returns whether `origin` is in this shard. Ids are digests, so shards are about equal in size.
    pub(crate) fn contains(&self, origin: &NodeId) -> bool {
        origin.0[0].checked_rem(self.count) == Some(self.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_publisher_is_in_one_part() {
        for count in 1..=4 {
            for first in 0..=u8::MAX {
                let parts = (0..count)
                    .filter(|index| Part { index: *index, count }.contains(&NodeId([first; 16])));
                assert_eq!(parts.count(), 1);
            }
        }
        assert!(Part::ALL.contains(&NodeId([7; 16])));
        // An invalid shard matches nothing.
        assert!(!Part { index: 0, count: 0 }.contains(&NodeId([0; 16])));
    }
}

//! The summary of a subtree that one replica sends to another.

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::prefix::Prefix;

/// Maximum number of entries that a summary lists in full instead of by hash.
///
/// Among 10⁶ hashed keys, a subtree at depth four has 15 entries on average, and more than 32 with
/// probability 1/17,000. A diff of that size therefore takes four round trips.
pub const LEAVES_MAX: usize = 32;

/// Replaces [`LEAVES_MAX`] at depths one to three, where the budget allows another round trip and hashes are
/// cheaper than matching entries.
pub const SHALLOW_LEAVES_MAX: usize = 16;

/// Maximum encoded size of a [`Summary`]: 256 tags of 12 bytes, plus the prefix and bitmap.
pub const SUMMARY_BYTES_MAX: usize = 3_200;

/// The first 12 bytes of a node's hash.
///
/// Tags only guide the search. Replicas compare full roots before and after it (see [`crate::Step::exact`]).
/// A collision, which costs an authorized writer 2⁴⁸ hashes, could therefore delay a repair but not hide a
/// difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag([u8; 12]);

impl Tag {
    /// Truncates a node's hash to its tag.
    #[must_use]
    pub fn of(hash: &Digest) -> Tag {
        let mut tag = [0; 12];
        tag.copy_from_slice(&hash.0[..12]);
        Tag(tag)
    }
}

/// A description of the subtree under a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Summary {
    /// A large subtree, described by its children's tags.
    Inner {
        /// The requested prefix.
        prefix: Prefix,
        /// Depth of the children below `prefix`: 1, or 2 at the root of a large trie.
        levels: u8,
        /// Bitmap of the non-empty child slots, starting at the lowest bit of the first byte. 2 bytes for one
        /// level, 32 for two.
        present: Vec<u8>,
        /// The tags of the children present, in their order.
        tags: Vec<Tag>,
    },
    /// A subtree of at most [`LEAVES_MAX`] entries, listed in full.
    Leaves {
        /// The requested prefix.
        prefix: Prefix,
        /// Keys and values, ascending by key.
        entries: Vec<(Digest, Digest)>,
    },
}

impl Summary {
    /// Returns the prefix of the summarized subtree.
    #[must_use]
    pub fn prefix(&self) -> &Prefix {
        match self {
            Summary::Inner { prefix, .. } | Summary::Leaves { prefix, .. } => prefix,
        }
    }

    /// Returns the maximum number of entries under `prefix` that are listed in full.
    pub(crate) fn leaves_max(prefix: &Prefix) -> usize {
        if (1..=3).contains(&prefix.depth()) { SHALLOW_LEAVES_MAX } else { LEAVES_MAX }
    }

    /// Returns the number of levels that a summary spans. At the root of a large trie, a few changed keys
    /// affect nearly every child, so sending two levels saves a round trip.
    pub(crate) fn levels_for(prefix: &Prefix, len: usize) -> u8 {
        if prefix.depth() == 0 && len > 16 * LEAVES_MAX { 2 } else { 1 }
    }

    /// Returns the child prefixes in ascending order: 16, or 256 for two levels. Yields `None` for prefixes
    /// that would exceed the key length.
    pub(crate) fn slots(prefix: &Prefix, levels: u8) -> impl Iterator<Item = Option<Prefix>> {
        let prefix = *prefix;
        let count: u16 = if levels == 2 { 256 } else { 16 };
        (0..count).map(move |at| {
            let (first, second) = ((at >> 4) as u8, (at & 15) as u8);
            if levels == 2 { prefix.child(first)?.child(second) } else { prefix.child(second) }
        })
    }
}

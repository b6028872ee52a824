//! The kinds of deduplication keys. A key outlives its event, and expires with its epoch.
//!
//! Each [`KeyKind`] has its own limit, so that the keys of ordinary traffic never displace the event
//! keys that games and timers chose.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The first 16 bytes of a key's digest.
pub type KeyDigest = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyKind {
    /// An event key that a publisher set.
    Event,
    /// The key that identifies the copies of a forwarded event.
    Forwarded,
    /// An idempotency key of this node's own events.
    Idempotency,
}

impl KeyKind {
    /// All kinds, the most important first.
    pub const ALL: [KeyKind; 3] = [KeyKind::Event, KeyKind::Forwarded, KeyKind::Idempotency];
}

/// For each [`KeyKind`], the log positions whose keys have been displaced since the previous
/// [`Write::Drop`](crate::Write::Drop). The keys of all earlier positions are gone too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Displaced(pub [Range<u64>; 3]);

impl Displaced {
    /// Whether a key of the batch at this position is still needed.
    pub fn keeps(&self, kind: KeyKind, position: u64) -> bool {
        position >= self.0[kind as usize].end
    }
}

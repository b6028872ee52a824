//! Cursors: the events that a consumer or publisher has seen, encoded compactly enough for a URI.
//!
//! A cursor identifies stream incarnations by their [`Tag`] and omits most entries that a successor
//! implies, so it holds about one entry per publisher. [`Incarnations`](crate::Incarnations) expands it to a
//! version vector.
//!
//! A node may never learn of an incarnation, because all its copies can be lost. So each entry also
//! records what it [`Implies`], and it stays in the cursor until its epoch expires.

mod encoding;

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use self::encoding::Encoded;
use crate::causality::vector::VersionVector;
use crate::types::id::{NodeId, Stream};

/// A stream's short identifier in a cursor.
///
/// Eight bytes of a digest. A fleet has thousands of incarnations, and a publisher that forced a
/// collision could only confuse the readers of its own events.
pub type Tag = u64;

/// The key of a cursor's entry: the stream's epoch and tag.
pub type Slot = (u32, Tag);

impl Stream {
    pub fn tag(&self) -> Tag {
        let (epoch, boot) =
            (self.incarnation.epoch.to_le_bytes(), self.incarnation.boot.to_le_bytes());
        let digest = Digest::derive("cairn 2026 stream tag v1", &[&self.origin.0, &epoch, &boot]);
        let mut tag = [0; 8];
        tag.copy_from_slice(&digest.0[..8]);
        Tag::from_le_bytes(tag)
    }

    /// Returns the key of the stream's entry in a cursor.
    pub fn slot(&self) -> Slot {
        (self.incarnation.epoch, self.tag())
    }
}

/// The publishers whose earlier incarnations an entry may imply. A higher value is more precise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Implies(u8);

impl Implies {
    /// Any publisher. Cursors of releases before 0.6 do not specify more.
    pub const ANY: Implies = Implies(0);
    /// None: the incarnation has no predecessor, or the predecessor has its own entry.
    pub const NOTHING: Implies = Implies(u8::MAX);

    /// This publisher, and about one in 254 of the others.
    pub fn publisher(origin: &NodeId) -> Implies {
        Implies(origin.0[0].clamp(1, u8::MAX - 1))
    }

    pub fn includes(self, origin: &NodeId) -> bool {
        self == Implies::ANY || self == Implies::publisher(origin)
    }
}

/// A cursor's position in one stream incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The last event seen.
    pub seq: u64,
    /// The incarnations that were omitted because this entry implies them.
    pub implies: Implies,
    /// A node timed out waiting for event `seq`, so no node waits for it again.
    pub is_lost: bool,
    /// The seconds for which nodes have waited for event `seq`, so that the next node continues the wait. A duration,
    /// because their clocks may differ.
    pub waited_s: u16,
    /// The events up to `seq` were skipped as possible duplicates, and later events may be duplicates too.
    pub is_inexact: bool,
    /// The latest timer instant seen in this stream or its predecessors; 0 for none. It identifies
    /// an instant that is fired again after the first copy was lost.
    pub instant_ms: u64,
}

/// The start of a consumer's subscription. It excludes earlier events that the consumer's node did
/// not know of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscribed {
    /// Milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The node's [era](crate::causality::era) at that time; 0 if it was too old to matter.
    pub era: u64,
}

/// A position in the event log of a cluster, valid at any of its nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Encoded", into = "Encoded")]
pub struct Cursor {
    /// The GC horizon: all events of earlier epochs count as seen.
    pub(crate) horizon: u32,
    pub(crate) entries: BTreeMap<Slot, Entry>,
    /// The last epoch in which the consumer reached the end of a log.
    pub caught_up_in: u32,
    /// Present during the first days of a subscription.
    pub subscribed: Option<Subscribed>,
}

impl Cursor {
    /// Returns the position before all events.
    pub const fn new() -> Cursor {
        Cursor { horizon: 0, entries: BTreeMap::new(), caught_up_in: 0, subscribed: None }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn get(&self, slot: &Slot) -> Option<&Entry> {
        self.entries.get(slot)
    }

    pub fn get_mut(&mut self, slot: &Slot) -> Option<&mut Entry> {
        self.entries.get_mut(slot)
    }

    /// Advances a stream to `seq`. Returns its entry, unless its epoch has expired.
    pub fn advance(&mut self, stream: &Stream, seq: u64) -> Option<&mut Entry> {
        let entry = (stream.incarnation.epoch >= self.horizon)
            .then(|| self.entries.entry(stream.slot()).or_default())?;
        if seq > entry.seq {
            *entry = Entry { seq, is_lost: false, waited_s: 0, is_inexact: false, ..*entry };
        }
        Some(entry)
    }

    pub fn join(&mut self, other: &Cursor) {
        self.raise_horizon(other.horizon);
        // A lost entry may imply more of a stream than the other cursor has recorded.
        let has_own_loss = |one: &Cursor, other: &Cursor| {
            one.entries.iter().any(|(slot, entry)| {
                entry.is_lost && entry.implies != Implies::NOTHING && other.get(slot).is_none()
            })
        };
        let (ours_inexact, theirs_inexact) = (has_own_loss(other, self), has_own_loss(self, other));
        for (slot, ours) in &mut self.entries {
            ours.is_inexact |= ours_inexact && other.get(slot).is_none();
        }
        for (slot, theirs) in other.entries.range((self.horizon, 0)..) {
            let ours = self
                .entries
                .entry(*slot)
                .or_insert(Entry { is_inexact: theirs_inexact, ..*theirs });
            *ours = Entry {
                seq: ours.seq.max(theirs.seq),
                implies: ours.implies.max(theirs.implies),
                is_lost: (ours.seq, ours.is_lost).max((theirs.seq, theirs.is_lost)).1,
                waited_s: (ours.seq, ours.waited_s).max((theirs.seq, theirs.waited_s)).1,
                is_inexact: (ours.seq, ours.is_inexact).max((theirs.seq, theirs.is_inexact)).1,
                instant_ms: ours.instant_ms.max(theirs.instant_ms),
            };
        }
        self.caught_up_in = self.caught_up_in.max(other.caught_up_in);
        self.subscribed = self.subscribed.or(other.subscribed);
    }

    /// Rewinds an entry to at most `seq`. A consumer would receive the later events again.
    pub fn rewind(&mut self, slot: &Slot, seq: u64) {
        if seq == 0 {
            self.entries.remove(slot);
        } else if let Some(entry) = self.entries.get_mut(slot) {
            entry.seq = entry.seq.min(seq);
        }
    }

    /// Sets each entry's [`Entry::waited_s`].
    pub fn set_waits(&mut self, waited_s: impl Fn(&Slot, &Entry) -> u16) {
        self.entries.iter_mut().for_each(|(slot, entry)| entry.waited_s = waited_s(slot, entry));
    }

    pub fn clear_instants_after(&mut self, limit_ms: u64) {
        let future = self.entries.values_mut().filter(|entry| entry.instant_ms > limit_ms);
        future.for_each(|entry| entry.instant_ms = 0);
    }

    /// Returns whether the cursor last advanced before `epoch`.
    pub fn is_older_than(&self, epoch: u32) -> bool {
        let newest = self.entries.last_key_value().map_or(self.horizon, |((epoch, _), _)| *epoch);
        newest.max(self.caught_up_in) < epoch
    }

    /// Returns the first epoch that does not count as entirely seen.
    pub fn horizon(&self) -> u32 {
        self.horizon
    }

    /// Drops the entries of epochs below `horizon`; all their events count as seen from now on.
    pub fn raise_horizon(&mut self, horizon: u32) {
        if horizon > self.horizon {
            self.horizon = horizon;
            self.entries = self.entries.split_off(&(horizon, 0));
        }
    }
}

impl From<&VersionVector> for Cursor {
    fn from(vector: &VersionVector) -> Cursor {
        let mut cursor = Cursor { horizon: vector.horizon(), ..Cursor::new() };
        vector.iter().for_each(|(stream, seq)| _ = cursor.advance(stream, *seq));
        cursor
    }
}

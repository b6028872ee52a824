//! The succession of a publisher's stream incarnations, and the compact vector form that it allows.
//!
//! An incarnation's first batch is delivered after its predecessor's events. Any event of the incarnation
//! therefore implies those events, and one entry per publisher suffices, however often it restarted. A
//! predecessor with events beyond the successor's fork point (the disk was restored from a copy) keeps its
//! own entry.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::causality::cursor::{Cursor, Entry, Implies, Slot, Tag};
use crate::causality::vector::VersionVector;
use crate::types::id::{Dot, Stream};

/// Number of a cursor's newest incarnations whose predecessors keep their entries. Another node is most
/// likely to be missing the newest incarnations, and can then still resolve the cursor exactly and without
/// waiting.
const RECENT_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Info {
    /// The last event of the predecessor.
    parent: Option<Dot>,
    slot: Slot,
    /// The order in which this node learned of the incarnation.
    rank: u64,
}

/// The unexpired incarnations that have begun in the log.
#[derive(Debug, Default)]
pub struct Incarnations {
    streams: BTreeMap<Stream, Info>,
    tags: BTreeMap<Tag, Stream>,
    inserted_count: u64,
}

impl Incarnations {
    /// Registers an incarnation whose first batch is in the log.
    pub fn insert(&mut self, stream: Stream, parent: Option<Dot>) {
        let slot = stream.slot();
        self.inserted_count += 1;
        self.tags.insert(slot.1, stream);
        self.streams.insert(stream, Info { parent, slot, rank: self.inserted_count });
    }

    pub fn expire(&mut self, horizon: u32) {
        self.streams.retain(|stream, _| stream.incarnation.epoch >= horizon);
        self.tags.retain(|_, stream| stream.incarnation.epoch >= horizon);
    }

    pub fn contains(&self, stream: &Stream) -> bool {
        self.streams.contains_key(stream)
    }

    /// Returns the last event of the preceding incarnation.
    pub(crate) fn parent(&self, stream: &Stream) -> Option<Dot> {
        self.streams.get(stream)?.parent
    }

    /// Expands `cursor` to a version vector.
    ///
    /// # Errors
    /// Returns the number of cursor entries that are ahead of `delivered`.
    pub fn resolve(
        &self,
        cursor: &Cursor,
        delivered: &VersionVector,
    ) -> Result<VersionVector, usize> {
        match self.missing(cursor, delivered).len() {
            0 => Ok(self.seen(cursor, delivered.horizon())),
            ahead => Err(ahead),
        }
    }

    /// Returns the events that `cursor` is known to cover, whether or not this node has them. Omits unknown
    /// incarnations and the predecessors that they [imply](Incarnations::unresolved). Epochs below `horizon` count
    /// as seen.
    pub fn seen(&self, cursor: &Cursor, horizon: u32) -> VersionVector {
        let entries = cursor.entries.iter();
        let mut compact: VersionVector = entries
            .filter_map(|(slot, entry)| Some((*self.tags.get(&slot.1)?, entry.seq)))
            .collect();
        compact.raise_horizon(cursor.horizon.max(horizon));
        self.expand(&compact)
    }

    /// Returns the entries of `cursor` that are ahead of `delivered`.
    pub fn missing(&self, cursor: &Cursor, delivered: &VersionVector) -> Vec<(Slot, Entry)> {
        let entries = cursor.entries.range((delivered.horizon(), 0)..);
        let missing = entries.filter(|(slot, entry)| self.last_seq(&slot.1, delivered) < entry.seq);
        missing.map(|(slot, entry)| (*slot, *entry)).collect()
    }

    /// Returns the entries of `cursor` that may imply predecessors which this node cannot identify.
    pub fn unresolved(&self, cursor: &Cursor, horizon: u32) -> Vec<(Slot, Entry)> {
        let unresolved = cursor.entries.range((horizon, 0)..).filter(|(slot, entry)| {
            entry.implies != Implies::NOTHING && !self.tags.contains_key(&slot.1)
        });
        unresolved.map(|(slot, entry)| (*slot, *entry)).collect()
    }

    /// The last event in `delivered` of the incarnation with this tag.
    pub(crate) fn last_seq(&self, tag: &Tag, delivered: &VersionVector) -> u64 {
        self.tags.get(tag).map_or(0, |stream| delivered.get(stream))
    }

    pub fn cursor(&self, vector: &VersionVector) -> Cursor {
        let mut cursor = Cursor::new();
        cursor.raise_horizon(vector.horizon());
        for (stream, seq) in vector.iter() {
            if let Some(entry) = cursor.advance(stream, *seq) {
                entry.implies = Implies::publisher(&stream.origin);
            }
        }
        self.compact(&mut cursor);
        cursor
    }

    /// Removes the entries that others imply, and records what the remaining ones imply. Entries of
    /// unknown incarnations stay as they are.
    pub fn compact(&self, cursor: &mut Cursor) {
        // Oldest first, so that each entry is folded into its successor along the whole chain.
        let streams = cursor.entries.keys().filter_map(|(_, tag)| self.tags.get(tag));
        let streams: BTreeSet<&Stream> = streams.collect();
        let horizon = cursor.horizon;
        let predecessor = |info: &Info| {
            let parent = info.parent.filter(|parent| parent.stream.incarnation.epoch >= horizon)?;
            Some((*self.streams.get(&parent.stream)?, parent.seq))
        };
        let successors = streams.iter().filter_map(|stream| self.streams.get(stream));
        let mut recent: Vec<&Info> = successors.filter(|one| one.parent.is_some()).collect();
        recent.sort_unstable_by_key(|one| Reverse(one.rank));
        recent.truncate(RECENT_MAX);
        for stream in streams {
            let Some(incarnation) = self.streams.get(stream) else { continue };
            let (mut implies, mut instant_ms) = (Implies::NOTHING, 0);
            let mut keeps_parent = recent.iter().any(|one| one.slot == incarnation.slot);
            let mut next = predecessor(incarnation);
            while let Some((parent, seq)) = next {
                let entry = cursor.entries.get(&parent.slot);
                if entry.is_some_and(|entry| entry.seq > seq || keeps_parent && entry.seq == seq) {
                    break;
                }
                let implied = cursor.entries.remove(&parent.slot).unwrap_or_default();
                instant_ms = instant_ms.max(implied.instant_ms);
                (implies, keeps_parent) = (Implies::publisher(&stream.origin), false);
                // A predecessor that had an entry has been compacted already.
                next = predecessor(&parent).filter(|_| implied.seq == 0);
            }
            if let Some(entry) = cursor.entries.get_mut(&incarnation.slot) {
                (entry.implies, entry.instant_ms) = (implies, entry.instant_ms.max(instant_ms));
            }
        }
    }

    /// Returns `full` without the entries that other entries imply.
    pub fn compress(&self, full: &VersionVector) -> VersionVector {
        let parents = full.iter().filter_map(|(stream, _)| self.parent(stream));
        let mut compact = full.clone();
        for implied in parents.filter(|parent| full.get(&parent.stream) == parent.seq) {
            compact.drop_implied(&implied.stream);
        }
        compact
    }

    /// Adds the entries that `compact` implies, as far as the incarnations are known here.
    pub fn expand(&self, compact: &VersionVector) -> VersionVector {
        let mut full = compact.clone();
        for (stream, _) in compact.iter() {
            let mut current = *stream;
            // Terminates because a predecessor is always older.
            while let Some(parent) = self.parent(&current) {
                // The rest of this chain is expanded separately.
                if full.get(&parent.stream) >= parent.seq {
                    break;
                }
                full.advance(parent.stream, parent.seq);
                current = parent.stream;
            }
        }
        full
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Incarnation, NodeId};

    fn stream(epoch: u32, boot: u64) -> Stream {
        Stream { origin: NodeId([1; 16]), incarnation: Incarnation { epoch, boot } }
    }

    fn vector(entries: &[(Stream, u64)]) -> VersionVector {
        entries.iter().copied().collect()
    }

    #[test]
    fn one_entry_implies_all_predecessors() {
        let (a, b, c, d) = (stream(0, 1), stream(0, 2), stream(0, 3), stream(1, 3));
        let mut incarnations = Incarnations::default();
        incarnations.insert(a, None);
        incarnations.insert(b, Some(Dot { stream: a, seq: 5 }));
        incarnations.insert(c, Some(Dot { stream: b, seq: 2 }));
        incarnations.insert(d, Some(Dot { stream: c, seq: 9 }));
        let full = vector(&[(a, 5), (b, 2), (c, 9), (d, 1)]);
        assert_eq!(incarnations.compress(&full), vector(&[(d, 1)]));
        assert_eq!(incarnations.expand(&vector(&[(d, 1)])), full);
        // The disk was restored: `a` reached 8, but `b` forked from it at 5.
        let forked = vector(&[(a, 8), (b, 2), (c, 9), (d, 1)]);
        assert_eq!(incarnations.compress(&forked), vector(&[(a, 8), (d, 1)]));
        assert_eq!(incarnations.expand(&incarnations.compress(&forked)), forked);
        // An entry stays if its successor is not in the vector.
        assert_eq!(incarnations.compress(&vector(&[(a, 3)])), vector(&[(a, 3)]));
        incarnations.expire(1);
        assert!(incarnations.contains(&d) && !incarnations.contains(&a));
    }

    /// Returns the incarnations of a publisher that started `starts` times, with two events each.
    fn restarted(starts: u64) -> Incarnations {
        let mut incarnations = Incarnations::default();
        for boot in 1..=starts {
            let parent = (boot > 1).then(|| Dot { stream: stream(0, boot - 1), seq: 2 });
            incarnations.insert(stream(0, boot), parent);
        }
        incarnations
    }

    fn all(starts: u64) -> VersionVector {
        (1..=starts).map(|boot| (stream(0, boot), 2)).collect()
    }

    #[test]
    fn a_cursor_does_not_grow_with_restarts() {
        let (incarnations, mut cursor) = (restarted(20), Cursor::new());
        cursor.advance(&stream(0, 1), 1).unwrap().instant_ms = 7;
        let first = cursor.clone();
        for boot in 1..=20 {
            cursor.advance(&stream(0, boot), 2);
            incarnations.compact(&mut cursor);
            assert_eq!(incarnations.resolve(&cursor, &all(20)), Ok(all(boot)));
            assert!(cursor.len() <= RECENT_MAX + 1);
        }
        assert_eq!(cursor.get(&stream(0, 17).slot()).unwrap().instant_ms, 7);
        let mut joined = incarnations.cursor(&all(20));
        joined.join(&first);
        incarnations.compact(&mut joined);
        assert_eq!(joined, cursor);
    }

    #[test]
    fn a_node_that_missed_a_few_restarts_resolves_a_cursor_exactly() {
        let (cursor, behind) = (restarted(20).cursor(&all(20)), restarted(17));
        assert_eq!((behind.seen(&cursor, 0), behind.unresolved(&cursor, 0)), (all(17), Vec::new()));
        assert_eq!(behind.resolve(&cursor, &all(17)), Err(3), "dependent events wait");
        let mut kept = cursor.clone();
        behind.compact(&mut kept);
        assert_eq!(kept, cursor);
    }

    #[test]
    fn node_that_missed_many_restarts_still_identifies_the_publisher() {
        let (cursor, behind) = (restarted(20).cursor(&all(20)), restarted(16));
        let [(_, entry)] = behind.unresolved(&cursor, 0)[..] else { panic!("{cursor:?}") };
        assert_eq!([1, 2].map(|n| entry.implies.includes(&NodeId([n; 16]))), [true, false]);
        assert_eq!(behind.unresolved(&cursor, 1), [], "an expired epoch counts as seen");
    }
}

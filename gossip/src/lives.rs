//! The succession of a publisher's stream incarnations (lives), and the compact vector form that it
//! allows.
//!
//! An incarnation's first batch is delivered after everything that it continues. Any event of the
//! incarnation therefore implies all of that, and one entry per publisher suffices, however often it
//! restarted. An incarnation that kept writing after it was continued (its disk was restored from a
//! copy) keeps its own entry.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::cursor::{Cursor, Entry, Implies, Slot, Tag};
use crate::id::{Dot, Stream};
use crate::vector::VersionVector;

/// The predecessors of so many of a cursor's newest incarnations keep their entries. Those
/// incarnations are the most likely to be unknown at another node, which can then resolve the cursor
/// exactly and without waiting.
const RECENT_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Incarnation {
    /// The last event of its predecessor.
    parent: Option<Dot>,
    slot: Slot,
    /// Higher for one that began later at this node.
    rank: u64,
}

/// The unexpired incarnations that have begun in the log.
#[derive(Debug, Default)]
pub struct Lives {
    began: BTreeMap<Stream, Incarnation>,
    tags: BTreeMap<Tag, Stream>,
    began_count: u64,
}

impl Lives {
    /// The first batch of an incarnation is in the log.
    pub fn began(&mut self, stream: Stream, parent: Option<Dot>) {
        let slot = stream.slot();
        self.began_count += 1;
        self.tags.insert(slot.1, stream);
        self.began.insert(stream, Incarnation { parent, slot, rank: self.began_count });
    }

    /// Expires the epochs below `floor`.
    pub fn forget(&mut self, floor: u32) {
        self.began.retain(|stream, _| stream.life.epoch >= floor);
        self.tags.retain(|_, stream| stream.life.epoch >= floor);
    }

    /// Whether the incarnation has begun here.
    pub fn knows(&self, stream: &Stream) -> bool {
        self.began.contains_key(stream)
    }

    /// The last event of the incarnation that this one continues.
    pub(crate) fn parent(&self, stream: &Stream) -> Option<Dot> {
        self.began.get(stream)?.parent
    }

    /// The events that `cursor` covers, as a vector.
    ///
    /// # Errors
    /// The number of its entries that cover more than `delivered`.
    pub fn resolve(
        &self,
        cursor: &Cursor,
        delivered: &VersionVector,
    ) -> Result<VersionVector, usize> {
        match self.lacking(cursor, delivered).len() {
            0 => Ok(self.seen(cursor, delivered.floor())),
            ahead => Err(ahead),
        }
    }

    /// The events that `cursor` is known to cover, whether or not this node has them. It omits the
    /// incarnations that have not begun here, and what they [imply](Lives::unresolved). Epochs below
    /// `floor` count as seen.
    pub fn seen(&self, cursor: &Cursor, floor: u32) -> VersionVector {
        let entries = cursor.entries.iter();
        let mut short: VersionVector = entries
            .filter_map(|(slot, entry)| Some((*self.tags.get(&slot.1)?, entry.seq)))
            .collect();
        short.raise(cursor.floor.max(floor));
        self.whole(&short)
    }

    /// The entries of `cursor` that cover more than `delivered`.
    pub fn lacking(&self, cursor: &Cursor, delivered: &VersionVector) -> Vec<(Slot, Entry)> {
        let entries = cursor.entries.range((delivered.floor(), 0)..);
        let lacking = entries.filter(|(slot, entry)| self.reaches(&slot.1, delivered) < entry.seq);
        lacking.map(|(slot, entry)| (*slot, *entry)).collect()
    }

    /// The entries of `cursor` that may stand for predecessors which this node cannot identify.
    pub fn unresolved(&self, cursor: &Cursor, floor: u32) -> Vec<(Slot, Entry)> {
        let unresolved = cursor.entries.range((floor, 0)..).filter(|(slot, entry)| {
            entry.implies != Implies::NOTHING && !self.tags.contains_key(&slot.1)
        });
        unresolved.map(|(slot, entry)| (*slot, *entry)).collect()
    }

    /// The last event in `delivered` of the incarnation with this tag.
    pub(crate) fn reaches(&self, tag: &Tag, delivered: &VersionVector) -> u64 {
        self.tags.get(tag).map_or(0, |stream| delivered.get(stream))
    }

    /// The cursor that covers `vector`.
    pub fn cursor(&self, vector: &VersionVector) -> Cursor {
        let mut cursor = Cursor::new();
        cursor.raise(vector.floor());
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
        // The oldest first, so that an entry is passed down a whole chain.
        let streams = cursor.entries.keys().filter_map(|(_, tag)| self.tags.get(tag));
        let streams: BTreeSet<&Stream> = streams.collect();
        let floor = cursor.floor;
        let predecessor = |of: &Incarnation| {
            let parent = of.parent.filter(|parent| parent.stream.life.epoch >= floor)?;
            Some((*self.began.get(&parent.stream)?, parent.seq))
        };
        let successors = streams.iter().filter_map(|stream| self.began.get(stream));
        let mut recent: Vec<&Incarnation> = successors.filter(|one| one.parent.is_some()).collect();
        recent.sort_unstable_by_key(|one| Reverse(one.rank));
        recent.truncate(RECENT_MAX);
        for stream in streams {
            let Some(incarnation) = self.began.get(stream) else { continue };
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

    /// `whole` without the entries that others imply.
    pub fn short(&self, whole: &VersionVector) -> VersionVector {
        let parents = whole.iter().filter_map(|(stream, _)| self.parent(stream));
        let mut short = whole.clone();
        for implied in parents.filter(|parent| whole.get(&parent.stream) == parent.seq) {
            short.drop_implied(&implied.stream);
        }
        short
    }

    /// `short` with everything that its entries imply, as far as the lives are known here.
    pub fn whole(&self, short: &VersionVector) -> VersionVector {
        let mut whole = short.clone();
        for (stream, _) in short.iter() {
            let mut at = *stream;
            // A life continues an earlier one, so this ends.
            while let Some(parent) = self.parent(&at) {
                // What it continues was followed before.
                if whole.get(&parent.stream) >= parent.seq {
                    break;
                }
                whole.advance(parent.stream, parent.seq);
                at = parent.stream;
            }
        }
        whole
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Life, NodeId};

    fn stream(epoch: u32, boot: u64) -> Stream {
        Stream { origin: NodeId([1; 16]), life: Life { epoch, boot } }
    }

    fn vector(entries: &[(Stream, u64)]) -> VersionVector {
        entries.iter().copied().collect()
    }

    #[test]
    fn one_entry_says_all_that_was_continued() {
        let (a, b, c, d) = (stream(0, 1), stream(0, 2), stream(0, 3), stream(1, 3));
        let mut lives = Lives::default();
        lives.began(a, None);
        lives.began(b, Some(Dot { stream: a, seq: 5 }));
        lives.began(c, Some(Dot { stream: b, seq: 2 }));
        lives.began(d, Some(Dot { stream: c, seq: 9 }));
        let whole = vector(&[(a, 5), (b, 2), (c, 9), (d, 1)]);
        assert_eq!(lives.short(&whole), vector(&[(d, 1)]));
        assert_eq!(lives.whole(&vector(&[(d, 1)])), whole);
        // The disk was restored: `a` went on to 8 after `b` had continued it at 5.
        let forked = vector(&[(a, 8), (b, 2), (c, 9), (d, 1)]);
        assert_eq!(lives.short(&forked), vector(&[(a, 8), (d, 1)]));
        assert_eq!(lives.whole(&lives.short(&forked)), forked);
        // Half of a life, then what continues it: only what is told counts.
        assert_eq!(lives.short(&vector(&[(a, 3)])), vector(&[(a, 3)]));
        lives.forget(1);
        assert!(lives.knows(&d) && !lives.knows(&a));
    }

    /// A publisher that has started so often, with two events each time.
    fn restarted(starts: u64) -> Lives {
        let mut lives = Lives::default();
        for boot in 1..=starts {
            let parent = (boot > 1).then(|| Dot { stream: stream(0, boot - 1), seq: 2 });
            lives.began(stream(0, boot), parent);
        }
        lives
    }

    fn all(starts: u64) -> VersionVector {
        (1..=starts).map(|boot| (stream(0, boot), 2)).collect()
    }

    #[test]
    fn a_cursor_does_not_grow_with_restarts() {
        let (lives, mut cursor) = (restarted(20), Cursor::new());
        cursor.advance(&stream(0, 1), 1).unwrap().instant_ms = 7;
        let first = cursor.clone();
        for boot in 1..=20 {
            cursor.advance(&stream(0, boot), 2);
            lives.compact(&mut cursor);
            assert_eq!(lives.resolve(&cursor, &all(20)), Ok(all(boot)));
            assert!(cursor.len() <= RECENT_MAX + 1);
        }
        assert_eq!(cursor.get(&stream(0, 17).slot()).unwrap().instant_ms, 7);
        let mut joined = lives.cursor(&all(20));
        joined.join(&first);
        lives.compact(&mut joined);
        assert_eq!(joined, cursor);
    }

    #[test]
    fn a_node_that_missed_a_few_restarts_resolves_a_cursor_exactly() {
        let (cursor, behind) = (restarted(20).cursor(&all(20)), restarted(17));
        assert_eq!((behind.seen(&cursor, 0), behind.unresolved(&cursor, 0)), (all(17), Vec::new()));
        assert_eq!(behind.resolve(&cursor, &all(17)), Err(3), "an effect of them waits");
        let mut kept = cursor.clone();
        behind.compact(&mut kept);
        assert_eq!(kept, cursor);
    }

    #[test]
    fn a_node_that_missed_more_learns_the_publisher() {
        let (cursor, behind) = (restarted(20).cursor(&all(20)), restarted(16));
        let [(_, entry)] = behind.unresolved(&cursor, 0)[..] else { panic!("{cursor:?}") };
        assert_eq!([1, 2].map(|n| entry.implies.includes(&NodeId([n; 16]))), [true, false]);
        assert_eq!(behind.unresolved(&cursor, 1), [], "an expired epoch counts as seen");
    }
}

//! The succession of a publisher's stream incarnations (lives), and the compact vector form that it
//! allows.
//!
//! An incarnation's first batch is delivered after everything that it continues. Any event of the
//! incarnation therefore implies all of that, and one entry per publisher suffices, however often it
//! restarted. Two kinds of incarnation keep their own entry: one that kept writing after it was
//! continued (its disk was restored from a copy), and one that may be unknown to all other nodes,
//! because what it implies would be lost with its node.

use std::collections::{BTreeMap, BTreeSet};

use crate::cursor::{Cursor, Tag};
use crate::id::{Dot, Stream};
use crate::vector::VersionVector;

/// The lives that the log has seen begin and that are not below the floor.
#[derive(Debug, Default)]
pub struct Lives {
    /// By life: the last event of the one that it continues.
    began: BTreeMap<Stream, Option<Dot>>,
    tags: BTreeMap<Tag, Stream>,
    /// By place in the log: where lives of this node began that no other node is known to have.
    alone: BTreeMap<u64, Stream>,
}

/// So many of the newest lives of a node may be alone. One that starts over and over without a peer has
/// short cursors all the same.
const ALONE_MAX: usize = 2;

impl Lives {
    /// The first batch of a life is in the log.
    pub fn began(&mut self, stream: Stream, parent: Option<Dot>) {
        self.tags.insert(stream.tag(), stream);
        self.began.insert(stream, parent);
    }

    /// A life of this node began at this place of its log, and maybe nowhere else yet.
    pub fn began_alone(&mut self, stream: Stream, place: u64) {
        self.alone.insert(place, stream);
        if self.alone.len() > ALONE_MAX {
            self.alone.pop_first();
        }
    }

    /// Some other node has all own events before this place.
    pub fn shared(&mut self, before: u64) {
        if self.alone.first_key_value().is_some_and(|(place, _)| *place < before) {
            self.alone = self.alone.split_off(&before);
        }
    }

    fn is_alone(&self, stream: &Stream) -> bool {
        self.alone.values().any(|alone| alone == stream)
    }

    /// Lives of epochs below `floor` are forgotten.
    pub fn forget(&mut self, floor: u32) {
        self.alone.retain(|_, stream| stream.life.epoch >= floor);
        self.began.retain(|stream, _| stream.life.epoch >= floor);
        self.tags.retain(|_, stream| stream.life.epoch >= floor);
    }

    /// Whether the life has begun here.
    pub fn knows(&self, stream: &Stream) -> bool {
        self.began.contains_key(stream)
    }

    /// The last event of the life that this one continues.
    pub(crate) fn parent(&self, stream: &Stream) -> Option<Dot> {
        *self.began.get(stream)?
    }

    /// What `cursor` has seen, as a vector.
    ///
    /// # Errors
    /// Of how many streams it has seen more than is in `delivered`.
    pub fn resolve(
        &self,
        cursor: &Cursor,
        delivered: &VersionVector,
    ) -> Result<VersionVector, usize> {
        self.read(cursor, delivered.floor(), |stream, seq| delivered.get(stream) >= seq)
    }

    /// What `cursor` has seen, as a vector, whether this node has all of it or not. What is below
    /// `floor` counts as seen.
    ///
    /// # Errors
    /// Of how many streams that have not begun here it has seen something: what those continue is not
    /// known yet.
    pub fn seen(&self, cursor: &Cursor, floor: u32) -> Result<VersionVector, usize> {
        self.read(cursor, floor, |_, _| true)
    }

    /// The entries of `cursor` that stand for more than is in `delivered`.
    pub fn lacking(&self, cursor: &Cursor, delivered: &VersionVector) -> Vec<((u32, Tag), u64)> {
        let floor = delivered.floor();
        let entries = cursor.entries.iter().filter(|((epoch, _), _)| *epoch >= floor);
        let lacking = entries.filter(|((_, tag), seq)| self.reaches(tag, delivered) < **seq);
        lacking.map(|(place, seq)| (*place, *seq)).collect()
    }

    /// The entries of `cursor` that say nothing here: their lives have not begun and are not named. What is
    /// below `floor` counts as seen.
    pub fn unknown(&self, cursor: &Cursor, floor: u32) -> Vec<((u32, Tag), u64)> {
        let entries = cursor.entries.iter().filter(|((epoch, _), _)| *epoch >= floor);
        let unknown = entries.filter(|(place, _)| {
            !self.tags.contains_key(&place.1) && cursor.named(place).is_none()
        });
        unknown.map(|(place, seq)| (*place, *seq)).collect()
    }

    /// Up to where the life with this tag is in `delivered`.
    pub(crate) fn reaches(&self, tag: &Tag, delivered: &VersionVector) -> u64 {
        self.tags.get(tag).map_or(0, |stream| delivered.get(stream))
    }

    fn read(
        &self,
        cursor: &Cursor,
        floor: u32,
        is_here: impl Fn(&Stream, u64) -> bool,
    ) -> Result<VersionVector, usize> {
        let mut short = VersionVector::new();
        short.raise(cursor.floor.max(floor));
        let mut ahead = 0;
        for (place, seq) in &cursor.entries {
            match self.tags.get(&place.1).or_else(|| cursor.named(place)) {
                _ if place.0 < short.floor() => {}
                Some(stream) if is_here(stream, *seq) => short.advance(*stream, *seq),
                _ => ahead += 1,
            }
        }
        if ahead == 0 { Ok(self.whole(&short)) } else { Err(ahead) }
    }

    /// Moves `cursor` past one more event, the next of its stream for a consumer that has seen
    /// `seen`.
    pub fn pass(&self, cursor: &mut Cursor, seen: &VersionVector, event: &Dot) {
        cursor.advance(&event.stream, event.seq);
        if event.seq > 1 {
            return;
        }
        if self.is_alone(&event.stream) {
            cursor.name(event.stream);
        } else if let Some(parent) = self.parent(&event.stream)
            && seen.get(&parent.stream) == parent.seq
        {
            cursor.drop_implied(&parent.stream);
        }
    }

    /// The cursor of who has seen `whole`.
    pub fn cursor(&self, whole: &VersionVector) -> Cursor {
        let short = self.short(whole);
        let mut cursor = Cursor::from(&short);
        let unheard = short.iter().filter(|(stream, _)| !self.knows(stream));
        unheard.for_each(|(stream, _)| cursor.name(*stream));
        self.name_alone(&mut cursor);
        cursor
    }

    /// Names what other nodes may never hear of.
    pub fn name_alone(&self, cursor: &mut Cursor) {
        self.alone.values().for_each(|stream| cursor.name(*stream));
    }

    /// `whole` without the entries that others imply.
    pub fn short(&self, whole: &VersionVector) -> VersionVector {
        let shared = whole.iter().filter(|(stream, _)| !self.is_alone(stream));
        let parents = shared.filter_map(|(stream, _)| self.parent(stream));
        let implied: BTreeSet<Stream> = parents
            .filter(|parent| whole.get(&parent.stream) == parent.seq)
            .map(|parent| parent.stream)
            .collect();
        let mut short = whole.clone();
        implied.iter().for_each(|stream| short.drop_implied(stream));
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

    #[test]
    fn a_life_that_may_be_lost_with_its_node_implies_nothing() {
        let (a, b, c) = (stream(0, 1), stream(0, 2), stream(0, 3));
        let (mut here, mut there) = (Lives::default(), Lives::default());
        for (place, (life, parent)) in (0..).zip([(a, None), (b, Some(a)), (c, Some(b))]) {
            here.began(life, parent.map(|stream| Dot { stream, seq: 1 }));
            if life != a {
                here.began_alone(life, place);
            }
        }
        there.began(a, None);
        let whole = vector(&[(a, 1), (b, 1), (c, 1)]);
        let cursor = here.cursor(&whole);
        assert_eq!(cursor.len(), 3);
        let (mut passed, mut seen) = (Cursor::new(), VersionVector::new());
        for stream in [a, b, c] {
            seen.advance(stream, 1);
            here.pass(&mut passed, &seen, &Dot { stream, seq: 1 });
        }
        assert_eq!(passed, cursor);
        // Who never hears of the two waits for nothing, and remembers them.
        assert_eq!(there.seen(&cursor, 0), Ok(whole.clone()));
        assert_eq!(there.cursor(&whole), cursor);
        assert_eq!(there.resolve(&cursor, &vector(&[(a, 1)])), Err(2), "an effect of them waits");
        here.shared(2);
        assert_eq!(
            here.cursor(&whole).len(),
            2,
            "the second one is known elsewhere, with the first"
        );
        here.shared(3);
        assert_eq!(here.cursor(&whole), Cursor::from(&vector(&[(c, 1)])));
    }

    #[test]
    fn a_cursor_moves_with_its_consumer_and_says_how_far_it_is_ahead() {
        let (a, b, c) = (stream(0, 1), stream(0, 2), stream(1, 3));
        let mut lives = Lives::default();
        lives.began(a, None);
        lives.began(b, Some(Dot { stream: a, seq: 2 }));
        let (mut cursor, mut seen) = (Cursor::new(), VersionVector::new());
        for (stream, seq) in [(a, 1), (a, 2), (b, 1)] {
            seen.advance(stream, seq);
            lives.pass(&mut cursor, &seen, &Dot { stream, seq });
        }
        assert_eq!(cursor, Cursor::from(&vector(&[(b, 1)])));
        assert_eq!(lives.resolve(&cursor, &seen), Ok(seen.clone()));
        let ahead = Cursor::from(&vector(&[(a, 2), (b, 2), (c, 1)]));
        assert_eq!(lives.resolve(&ahead, &seen), Err(2));
        assert_eq!(lives.seen(&ahead, 0), Err(1), "who has begun is known");
        let next = Cursor::from(&vector(&[(b, 9)]));
        assert_eq!(lives.seen(&next, 0), Ok(vector(&[(a, 2), (b, 9)])));
        // What everybody has forgotten was seen.
        let mut later = VersionVector::new();
        later.raise(1);
        lives.forget(1);
        lives.began(c, None);
        later.advance(c, 1);
        assert_eq!(lives.resolve(&ahead, &later), Ok(later));
    }
}

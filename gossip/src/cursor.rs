//! Cursors: the events that a consumer or publisher has seen, encoded compactly enough for a URI.
//!
//! A cursor identifies streams by their [`Tag`] and omits entries implied by others, so it holds
//! about one entry (8 bytes and a number) per publisher. Any node that knows the streams can expand
//! it to a version vector with [`Lives::resolve`](crate::Lives::resolve).
//!
//! A stream incarnation that may exist on only one node, and could be lost with its disk, is named in
//! full, and its predecessor keeps its own entry. No node therefore has to wait to learn of it.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::id::{Life, NodeId, Stream};
use crate::vector::{STREAMS_MAX, VersionVector};

/// A stream's short name in a cursor.
///
/// Eight bytes of a digest: the lives of a cluster are thousands, and who could make two of them
/// meet could only confuse readers of its own events.
pub type Tag = u64;

impl Stream {
    /// Its short name.
    pub fn tag(&self) -> Tag {
        let (epoch, boot) = (self.life.epoch.to_le_bytes(), self.life.boot.to_le_bytes());
        let digest = Digest::derive("cairn 2026 stream tag v1", &[&self.origin.0, &epoch, &boot]);
        let mut tag = [0; 8];
        tag.copy_from_slice(&digest.0[..8]);
        Tag::from_le_bytes(tag)
    }
}

/// Per epoch: tags, and the last event that was seen of each. Of a tag that stands there four times the
/// first three numbers are the life that it is: its node, and which start of it. Who reads no names takes
/// the last.
type Epochs = Vec<(u32, Vec<([u8; 8], u64)>)>;

/// A position in the event log of a cluster, valid at any of its nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u32, Epochs)", into = "(u32, Epochs)")]
pub struct Cursor {
    /// Everything of earlier epochs counts as seen.
    pub(crate) floor: u32,
    /// By epoch and name of the stream.
    pub(crate) entries: BTreeMap<(u32, Tag), u64>,
    /// Which lives some of them are.
    named: BTreeMap<(u32, Tag), Stream>,
}

/// More streams than a cursor may name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a cursor of {actual} streams, limit {STREAMS_MAX}")]
pub struct CursorTooLarge {
    actual: usize,
}

impl Cursor {
    /// The position in front of everything.
    pub const fn new() -> Cursor {
        Cursor { floor: 0, entries: BTreeMap::new(), named: BTreeMap::new() }
    }

    /// How many streams it names.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether it names no stream.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn advance(&mut self, stream: &Stream, seq: u64) {
        if stream.life.epoch >= self.floor {
            let seen = self.entries.entry(place(stream)).or_insert(0);
            *seen = (*seen).max(seq);
        }
    }

    pub(crate) fn drop_implied(&mut self, stream: &Stream) {
        self.entries.remove(&place(stream));
        self.named.remove(&place(stream));
    }

    /// Says which life one of the entries is: where it has not begun, its tag alone says nothing.
    pub(crate) fn name(&mut self, stream: Stream) {
        if self.entries.contains_key(&place(&stream)) {
            self.named.insert(place(&stream), stream);
        }
    }

    /// Has seen no more than `seq` of an entry's stream.
    pub fn cut(&mut self, place: &(u32, Tag), seq: u64) {
        if seq == 0 {
            self.entries.remove(place);
            self.named.remove(place);
        } else if let Some(seen) = self.entries.get_mut(place) {
            *seen = (*seen).min(seq);
        }
    }

    /// Which life an entry is, if it is named.
    pub(crate) fn named(&self, place: &(u32, Tag)) -> Option<&Stream> {
        self.named.get(place)
    }

    /// Whether it has seen nothing of the epochs from `floor` on, and is from before them: what came
    /// between is forgotten, and nobody knows how much it was.
    pub fn is_older_than(&self, floor: u32) -> bool {
        let newest = self.entries.last_key_value().map_or(self.floor, |((epoch, _), _)| *epoch);
        newest < floor
    }

    /// The first epoch that does not count as seen in full.
    pub fn floor(&self) -> u32 {
        self.floor
    }

    /// Forgets the lives of epochs below `floor`; all of them count as seen from now on.
    pub fn raise(&mut self, floor: u32) {
        if floor > self.floor {
            self.floor = floor;
            self.entries = self.entries.split_off(&(floor, 0));
            self.named = self.named.split_off(&(floor, 0));
        }
    }
}

/// Where a stream's entry stands.
fn place(stream: &Stream) -> (u32, Tag) {
    (stream.life.epoch, stream.tag())
}

/// What stands in front of an entry that is named.
fn name_of(stream: &Stream) -> [u64; 3] {
    let half = |from: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&stream.origin.0[from..from + 8]);
        u64::from_le_bytes(bytes)
    };
    [half(0), half(8), stream.life.boot]
}

/// The life of a name that [`name_of`] wrote.
fn life_of(epoch: u32, [first, second, boot]: [u64; 3]) -> Stream {
    let mut origin = [0; 16];
    origin[..8].copy_from_slice(&first.to_le_bytes());
    origin[8..].copy_from_slice(&second.to_le_bytes());
    Stream { origin: NodeId(origin), life: Life { epoch, boot } }
}

impl From<&VersionVector> for Cursor {
    fn from(vector: &VersionVector) -> Cursor {
        let mut cursor = Cursor { floor: vector.floor(), ..Cursor::new() };
        vector.iter().for_each(|(stream, seq)| cursor.advance(stream, *seq));
        cursor
    }
}

impl TryFrom<(u32, Epochs)> for Cursor {
    type Error = CursorTooLarge;

    fn try_from((floor, epochs): (u32, Epochs)) -> Result<Cursor, CursorTooLarge> {
        let of_one_tag = |a: &([u8; 8], u64), b: &([u8; 8], u64)| a.0 == b.0;
        let entries = epochs.iter().flat_map(|(epoch, entries)| {
            entries.chunk_by(of_one_tag).map(move |entry| (*epoch, entry))
        });
        let actual = entries.clone().count();
        if actual > STREAMS_MAX {
            return Err(CursorTooLarge { actual });
        }
        let mut cursor = Cursor { floor, ..Cursor::new() };
        for (epoch, entry) in entries.filter(|(epoch, _)| *epoch >= floor) {
            let Some((tag, seq)) = entry.last() else { continue };
            cursor.entries.insert((epoch, Tag::from_le_bytes(*tag)), *seq);
            if let [(_, first), (_, second), (_, boot), _] = entry {
                cursor.name(life_of(epoch, [*first, *second, *boot]));
            }
        }
        Ok(cursor)
    }
}

impl From<Cursor> for (u32, Epochs) {
    fn from(cursor: Cursor) -> (u32, Epochs) {
        let mut epochs: Epochs = Vec::new();
        for ((epoch, tag), seq) in cursor.entries {
            if epochs.last().is_none_or(|(last, _)| *last != epoch) {
                epochs.push((epoch, Vec::new()));
            }
            if let Some((_, entries)) = epochs.last_mut() {
                let name = cursor.named.get(&(epoch, tag)).map(name_of);
                let numbers = name.into_iter().flatten().chain([seq]);
                entries.extend(numbers.map(|number| (tag.to_le_bytes(), number)));
            }
        }
        (cursor.floor, epochs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Life, NodeId};

    #[test]
    fn five_hundred_publishers_fit_a_uri() {
        let stream = |n: u32| {
            let mut origin = [0; 16];
            origin[..4].copy_from_slice(&n.to_le_bytes());
            Stream { origin: NodeId(origin), life: Life { epoch: 700 + n % 4, boot: u64::MAX } }
        };
        let vector: VersionVector = (0..500).map(|n| (stream(n), 1_000_000)).collect();
        let mut cursor = Cursor::from(&vector);
        let bytes = postcard::to_stdvec(&cursor).unwrap();
        assert!(bytes.len() * 4 / 3 < 8_192, "{} bytes", bytes.len());
        assert_eq!(postcard::from_bytes::<Cursor>(&bytes).unwrap(), cursor);
        assert!(cursor.is_older_than(704) && !cursor.is_older_than(703));
        cursor.raise(702);
        assert_eq!(cursor.len(), 250);
    }

    #[test]
    fn lives_are_named_where_readers_of_tags_find_nothing() {
        let stream = |epoch| Stream {
            origin: NodeId(*b"sixteen  letters"),
            life: Life { epoch, boot: 1 << 40 },
        };
        let vector: VersionVector = [(stream(3), 2), (stream(4), 1)].into_iter().collect();
        let mut cursor = Cursor::from(&vector);
        let plain = cursor.clone();
        cursor.name(stream(4));
        cursor.name(stream(5));
        let bytes = postcard::to_stdvec(&cursor).unwrap();
        let read: Cursor = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(read, cursor);
        assert_eq!(read.named(&(4, stream(4).tag())), Some(&stream(4)));
        assert_eq!(read.named.len(), 1, "only what it has seen");
        // The last release reads no names, also in a fleet that has forgotten no epoch yet.
        let (floor, epochs): (u32, Epochs) = postcard::from_bytes(&bytes).unwrap();
        let entries = epochs.into_iter().flat_map(|(epoch, entries)| {
            let entry = move |(tag, seq)| ((epoch, Tag::from_le_bytes(tag)), seq);
            entries.into_iter().map(entry)
        });
        let read: BTreeMap<_, _> = entries.filter(|((epoch, _), _)| *epoch >= floor).collect();
        assert_eq!((floor, read), (0, plain.entries));
        cursor.raise(5);
        assert_eq!(cursor, Cursor { floor: 5, ..Cursor::new() });
    }
}

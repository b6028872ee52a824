//! Cursor format 2: the GC horizon, then groups of an epoch and its `(tag, sequence number)` pairs.
//!
//! Groups without pairs carry the [`Extension`], four bytes in each epoch field.

use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

use super::{Cursor, Entry, Implies, Subscribed, Tag};
use crate::causality::vector::STREAMS_MAX;

/// The first byte of an extension. Extensions of other formats are ignored.
const EXTENSION_FORMAT: u8 = 1;
/// Larger cursors omit [`Implies`], so that 500 publishers fit a URI of 8 KiB.
const HINTED_ENTRIES_MAX: usize = 450;

type Pair = ([u8; 8], u64);

#[derive(Serialize, Deserialize)]
pub(super) struct Encoded {
    horizon: u32,
    groups: Vec<(u32, Vec<Pair>)>,
}

/// The fields that release 0.6 added. Later releases may append more.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Extension {
    caught_up_in: u32,
    subscribed: Option<Subscribed>,
    /// One byte per entry, or empty.
    implies: Vec<u8>,
    /// An entry's index, with `is_lost`, `is_inexact` and `instant_ms`.
    marks: Vec<(usize, (bool, bool, u64))>,
}

/// Follows the [`Extension`] since release 0.8, unless it is empty: an entry's index, with `waited_s`.
type Waits = Vec<(usize, u16)>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a cursor of {actual} streams, limit {STREAMS_MAX}")]
pub(super) struct TooLarge {
    actual: usize,
}

impl Extension {
    fn of(cursor: &Cursor) -> Extension {
        let entries = || cursor.entries.values();
        let has_hints = cursor.len() <= HINTED_ENTRIES_MAX
            && entries().any(|entry| entry.implies != Implies::ANY);
        let marks = entries().map(|entry| (entry.is_lost, entry.is_inexact, entry.instant_ms));
        Extension {
            caught_up_in: cursor.caught_up_in,
            subscribed: cursor.subscribed,
            implies: entries().filter(|_| has_hints).map(|entry| entry.implies.0).collect(),
            marks: marks.enumerate().filter(|(_, mark)| *mark != (false, false, 0)).collect(),
        }
    }

    fn apply(self, waits: Waits, cursor: &mut Cursor) {
        (cursor.caught_up_in, cursor.subscribed) = (self.caught_up_in, self.subscribed);
        let mut entries: Vec<&mut Entry> = cursor.entries.values_mut().collect();
        for (entry, implies) in entries.iter_mut().zip(self.implies) {
            entry.implies = Implies(implies);
        }
        for (index, waited_s) in waits {
            if let Some(entry) = entries.get_mut(index) {
                entry.waited_s = waited_s;
            }
        }
        for (index, mark) in self.marks {
            if let Some(entry) = entries.get_mut(index) {
                (entry.is_lost, entry.is_inexact, entry.instant_ms) = mark;
            }
        }
    }
}

impl TryFrom<Encoded> for Cursor {
    type Error = TooLarge;

    fn try_from(Encoded { horizon, groups }: Encoded) -> Result<Cursor, TooLarge> {
        let runs = groups.iter().flat_map(|(epoch, pairs)| {
            pairs.chunk_by(|a, b| a.0 == b.0).map(move |run| (*epoch, run))
        });
        let actual = runs.clone().count();
        if actual > STREAMS_MAX {
            return Err(TooLarge { actual });
        }
        let mut cursor = Cursor { horizon, ..Cursor::new() };
        for (epoch, run) in runs.filter(|(epoch, _)| *epoch >= horizon) {
            let Some(&(tag, seq)) = run.last() else { continue };
            // Release 0.5 wrote four pairs for an incarnation whose predecessor kept its entry.
            let implies = if run.len() == 4 { Implies::NOTHING } else { Implies::ANY };
            let entry = Entry { seq, implies, ..Entry::default() };
            cursor.entries.insert((epoch, Tag::from_le_bytes(tag)), entry);
        }
        let carriers = groups.iter().filter(|(_, pairs)| pairs.is_empty());
        let bytes: Vec<u8> = carriers.flat_map(|(word, _)| word.to_le_bytes()).collect();
        if let [EXTENSION_FORMAT, body @ ..] = bytes.as_slice()
            && let Ok((extension, rest)) = decode::take_from_bytes::<Extension>(body)
        {
            extension.apply(decode::from_bytes(rest).unwrap_or_default(), &mut cursor);
        }
        Ok(cursor)
    }
}

impl From<Cursor> for Encoded {
    fn from(cursor: Cursor) -> Encoded {
        let mut groups: Vec<(u32, Vec<Pair>)> = Vec::new();
        for ((epoch, tag), entry) in &cursor.entries {
            let pair = (tag.to_le_bytes(), entry.seq);
            match groups.last_mut().filter(|(last, _)| last == epoch) {
                Some((_, pairs)) => pairs.push(pair),
                None => groups.push((*epoch, vec![pair])),
            }
        }
        let extension = Extension::of(&cursor);
        let waits = cursor.entries.values().map(|entry| entry.waited_s).enumerate();
        let waits: Waits = waits.filter(|(_, waited_s)| *waited_s > 0).collect();
        if extension != Extension::default() || !waits.is_empty() {
            // Serialising into memory cannot fail.
            let mut bytes = postcard::serialize_with_flavor(&extension, vec![EXTENSION_FORMAT])
                .unwrap_or_default();
            if !waits.is_empty() {
                bytes = postcard::serialize_with_flavor(&waits, bytes).unwrap_or_default();
            }
            bytes.resize(bytes.len().next_multiple_of(4), 0);
            let words = bytes.as_chunks().0.iter();
            groups.extend(words.map(|word| (u32::from_le_bytes(*word), Vec::new())));
        }
        Encoded { horizon: cursor.horizon, groups }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Incarnation, NodeId, Stream};

    fn annotated_cursor(publishers: u32) -> Cursor {
        let subscribed = Some(Subscribed { at_ms: 1_800_000_000_000, era: 1_799_999_000 });
        let mut cursor = Cursor { caught_up_in: 703, subscribed, ..Cursor::new() };
        for n in 0..publishers {
            let origin = NodeId(u128::from(n).to_le_bytes());
            let stream =
                Stream { origin, incarnation: Incarnation { epoch: 700 + n % 4, boot: u64::MAX } };
            let entry = cursor.advance(&stream, 1_000_000).unwrap();
            entry.implies = if n == 0 { Implies::NOTHING } else { Implies::publisher(&origin) };
            (entry.is_lost, entry.is_inexact) = (n == 1, n == 2);
            entry.instant_ms = if n == 1 { 1_800_000_060_000 } else { 0 };
        }
        cursor
    }

    #[test]
    fn five_hundred_publishers_fit_a_uri() {
        for publishers in [HINTED_ENTRIES_MAX as u32, 500] {
            let bytes = postcard::to_vec(&annotated_cursor(publishers)).unwrap();
            assert!(bytes.len() * 4 / 3 < 8_192, "{} bytes", bytes.len());
            let mut cursor: Cursor = postcard::from_bytes(&bytes).unwrap();
            assert_eq!(cursor.len(), publishers as usize);
            assert!(cursor.is_older_than(704) && !cursor.is_older_than(703));
            cursor.raise_horizon(702);
            assert_eq!(cursor.len(), publishers as usize / 4 * 2);
        }
    }

    #[test]
    fn the_extension_matches_its_golden_file_and_adds_no_pairs() {
        let cursor = annotated_cursor(3);
        let bytes = bytes::Bytes::from(postcard::to_vec(&cursor).unwrap());
        assert_eq!(format!("{bytes:x}\n"), include_str!("../../golden/cursor-extension-1.hex"));
        assert_eq!(postcard::from_bytes(&bytes), Ok(cursor));
        let (Encoded { groups, .. }, rest) = postcard::take_from_bytes(&bytes).unwrap();
        assert_eq!((groups.iter().flat_map(|(_, pairs)| pairs).count(), rest.len()), (3, 0));
    }

    #[test]
    fn waits_match_their_golden_file() {
        let entry = Entry { seq: 5, waited_s: 70, implies: Implies::ANY, ..Entry::default() };
        let cursor = Cursor { entries: [((2, 9), entry)].into(), ..Cursor::new() };
        let bytes = bytes::Bytes::from(postcard::to_vec(&cursor).unwrap());
        assert_eq!(format!("{bytes:x}\n"), include_str!("../../golden/cursor-waits.hex"));
        assert_eq!(postcard::from_bytes(&bytes), Ok(cursor));
    }

    #[test]
    fn four_pair_entry_of_release_0_5_implies_nothing() {
        let pairs = [(1, 7), (2, 101), (2, 102), (2, 103), (2, 9)].map(|(tag, n)| ([tag; 8], n));
        let cursor = Cursor::try_from(Encoded { horizon: 0, groups: vec![(3, pairs.into())] });
        let entries = cursor.unwrap().entries.into_values().map(|entry| (entry.seq, entry.implies));
        assert_eq!(entries.collect::<Vec<_>>(), [(7, Implies::ANY), (9, Implies::NOTHING)]);
    }
}

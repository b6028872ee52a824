//! The positions of each stream's entries in the shared log.

use std::collections::BTreeMap;

use crate::types::id::{Dot, Stream};
use crate::types::paged::{Paged, Paging};

/// An index from dots to log positions. A lookup is O(log n) and reads at most one page.
#[derive(Debug)]
pub struct PositionIndex {
    paging: Paging,
    /// Sequence numbers and log positions, both ascending.
    streams: BTreeMap<Stream, Paged<(u64, u64)>>,
}

impl PositionIndex {
    pub fn new(paging: Paging) -> PositionIndex {
        PositionIndex { paging, streams: BTreeMap::new() }
    }

    /// Adds a stream's next entry, which ends with the event `last`.
    pub fn push(&mut self, last: Dot, position: u64) {
        let stream = self.streams.entry(last.stream);
        stream.or_insert_with(|| Paged::new(self.paging.clone())).push((last.seq, position));
    }

    pub fn drop_oldest(&mut self, stream: &Stream) {
        let Some(entries) = self.streams.get_mut(stream) else { return };
        entries.drop_front();
        if entries.is_empty() {
            self.streams.remove(stream);
        }
    }

    /// Returns the last event of a stream's entries before `position`.
    pub(crate) fn last_before(&self, stream: &Stream, position: u64) -> Option<u64> {
        let entries = self.streams.get(stream)?;
        let count = entries.partition_point(|(_, at)| *at < position);
        entries.get(count.checked_sub(1)?).map(|(seq, _)| seq)
    }

    /// Returns the position of the first entry that contains `dot` or a later event of its stream.
    pub fn seek(&self, dot: &Dot) -> Option<u64> {
        let entries = self.streams.get(&dot.stream)?;
        entries
            .get(entries.partition_point(|(seq, _)| *seq < dot.seq))
            .map(|(_, position)| position)
    }

    /// Panics unless the index fits a log with these positions and this vector. O(streams).
    #[cfg(debug_assertions)]
    pub fn check_invariants(
        &self,
        positions: std::ops::Range<u64>,
        seen: &crate::causality::vector::VersionVector,
    ) {
        let indexed: usize = self.streams.values().map(Paged::len).sum();
        assert_eq!(indexed as u64, positions.end - positions.start, "entries in the index");
        for (stream, entries) in &self.streams {
            let from_end = |back| entries.get(entries.len().checked_sub(back)?);
            let Some((seq, position)) = from_end(1) else { panic!("{stream:?} has no entry") };
            assert!(positions.contains(&position), "{stream:?} is indexed outside the log");
            assert!(seq <= seen.get(stream), "{stream:?} is indexed beyond the vector");
            let ascends = from_end(2).is_none_or(|before| before.0 < seq && before.1 < position);
            assert!(ascends, "the log repeats or reorders event {seq} of {stream:?}");
        }
    }
}

//! Version vectors: the contiguous prefix of known events in each stream.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::types::id::{Dot, Incarnation, NodeId, Stream};

/// Maximum number of streams in a vector. Further streams are rejected with an error. Entries are never
/// evicted, because that would readmit old events. They expire on all nodes together at the GC horizon.
pub const STREAMS_MAX: usize = 16_384;

/// An inclusive range of sequence numbers in one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DotRange {
    pub stream: Stream,
    pub first: u64,
    /// At least `first`.
    pub last: u64,
}

/// The highest contiguous sequence number of each stream.
///
/// A join-semilattice: [`join`](VersionVector::join) is commutative, associative and idempotent. Streams
/// without known events have no entry, so the encoding is canonical. Streams below the GC horizon have no
/// entry either, and all their events count as known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u32, Vec<(Stream, u64)>)", into = "(u32, Vec<(Stream, u64)>)")]
pub struct VersionVector {
    horizon: u32,
    entries: BTreeMap<Stream, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VectorError {
    #[error("a version vector of {actual} streams, limit {STREAMS_MAX}")]
    TooManyStreams { actual: usize },
    /// An entry is out of order, duplicated, zero or below the GC horizon.
    #[error("version vector entry {index} is out of order, empty or below the GC horizon")]
    NotCanonical {
        /// Zero-based index of the entry.
        index: usize,
    },
}

impl TryFrom<(u32, Vec<(Stream, u64)>)> for VersionVector {
    type Error = VectorError;

    fn try_from((horizon, entries): (u32, Vec<(Stream, u64)>)) -> Result<Self, VectorError> {
        if entries.len() > STREAMS_MAX {
            return Err(VectorError::TooManyStreams { actual: entries.len() });
        }
        for (index, (stream, seq)) in entries.iter().enumerate() {
            let ordered = index == 0 || entries[index - 1].0 < *stream;
            if *seq == 0 || !ordered || stream.incarnation.epoch < horizon {
                return Err(VectorError::NotCanonical { index });
            }
        }
        Ok(VersionVector { horizon, entries: entries.into_iter().collect() })
    }
}

impl From<VersionVector> for (u32, Vec<(Stream, u64)>) {
    fn from(vector: VersionVector) -> Self {
        (vector.horizon, vector.entries.into_iter().collect())
    }
}

impl VersionVector {
    pub const fn new() -> Self {
        VersionVector { horizon: 0, entries: BTreeMap::new() }
    }

    /// Returns the GC horizon: the oldest unexpired epoch.
    pub fn horizon(&self) -> u32 {
        self.horizon
    }

    /// Expires the streams below `horizon`. All their events count as known from now on.
    pub fn raise_horizon(&mut self, horizon: u32) {
        if horizon > self.horizon {
            self.horizon = horizon;
            self.entries.retain(|stream, _| stream.incarnation.epoch >= horizon);
        }
    }

    /// Returns the last known sequence number of `stream`: 0 if unknown, and `u64::MAX` below the GC horizon.
    pub fn get(&self, stream: &Stream) -> u64 {
        if stream.incarnation.epoch < self.horizon {
            return u64::MAX;
        }
        self.entries.get(stream).copied().unwrap_or(0)
    }

    pub fn contains(&self, dot: &Dot) -> bool {
        dot.seq <= self.get(&dot.stream)
    }

    /// Raises the entry of `stream` to at least `seq`. The caller ensures that all earlier events are known
    /// and that the stream limit is respected.
    pub fn advance(&mut self, stream: Stream, seq: u64) {
        if seq > 0 && stream.incarnation.epoch >= self.horizon {
            let entry = self.entries.entry(stream).or_insert(0);
            *entry = (*entry).max(seq);
        }
    }

    /// Drops the entry of `stream`. Only for vectors in which another entry implies it.
    pub fn drop_implied(&mut self, stream: &Stream) {
        self.entries.remove(stream);
    }

    /// Merges `other`, taking the higher GC horizon and the entry-wise maximum. O(size of `other` × log n).
    pub fn join(&mut self, other: &VersionVector) {
        self.raise_horizon(other.horizon);
        for (stream, seq) in &other.entries {
            self.advance(*stream, *seq);
        }
    }

    /// Returns whether this vector contains every event in `other`.
    pub fn dominates(&self, other: &VersionVector) -> bool {
        other.entries.iter().all(|(stream, seq)| self.get(stream) >= *seq)
    }

    /// Returns the ranges that this vector contains and `other` does not, in stream order.
    pub fn missing_from(&self, other: &VersionVector) -> Vec<DotRange> {
        let ahead = |(stream, last): (&Stream, &u64)| {
            let known = other.get(stream);
            (known < *last).then(|| DotRange { stream: *stream, first: known + 1, last: *last })
        };
        self.entries.iter().filter_map(ahead).collect()
    }

    /// Returns the entries that are ahead of `base`.
    pub fn delta_from(&self, base: &VersionVector) -> VersionVector {
        let ahead = self.entries.iter().filter(|(stream, seq)| base.get(stream) < **seq);
        let entries = ahead.map(|(stream, seq)| (*stream, *seq)).collect();
        VersionVector { horizon: self.horizon, entries }
    }

    /// Iterates over the entries in stream order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Stream, &u64)> + DoubleEndedIterator {
        self.entries.iter()
    }

    /// Returns the entries of one node's stream incarnations, oldest first.
    pub fn by_origin(&self, origin: NodeId) -> impl DoubleEndedIterator<Item = (&Stream, &u64)> {
        let at = |incarnation| Stream { origin, incarnation };
        self.entries
            .range(at(Incarnation::default())..=at(Incarnation { epoch: u32::MAX, boot: u64::MAX }))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a canonical digest of the vector. O(n).
    pub fn digest(&self) -> Digest {
        let mut bytes = Vec::with_capacity(4 + self.entries.len() * 36);
        bytes.extend_from_slice(&self.horizon.to_le_bytes());
        for (stream, seq) in &self.entries {
            bytes.extend_from_slice(&stream.origin.0);
            bytes.extend_from_slice(&stream.incarnation.epoch.to_le_bytes());
            bytes.extend_from_slice(&stream.incarnation.boot.to_le_bytes());
            bytes.extend_from_slice(&seq.to_le_bytes());
        }
        Digest::derive("cairn 2026 version vector v2", &[&bytes])
    }
}

impl FromIterator<(Stream, u64)> for VersionVector {
    fn from_iter<I: IntoIterator<Item = (Stream, u64)>>(entries: I) -> Self {
        let mut vector = VersionVector::new();
        for (stream, seq) in entries {
            vector.advance(stream, seq);
        }
        vector
    }
}

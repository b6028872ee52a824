//! The index of used keys. A key outlives its event, and expires with its epoch.
//!
//! Each [`KeyKind`] has its own limit, so that the keys of ordinary traffic never displace the event
//! keys that games and timers chose.

use std::collections::BTreeMap;
use std::ops::Range;

use indexmap::IndexMap;
use indexmap::map::Entry;
use serde::{Deserialize, Serialize};

use crate::types::id::{Dot, Stream};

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

/// The first event with a given key. Every forwarded event has a key on every node, so this is kept small.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FirstCopy {
    pub(crate) position: u64,
    /// Index in the batch, or [`NOT_IN_LOG`].
    pub(crate) index: u32,
    /// The newest epoch with a copy: the key expires with it.
    epoch: u32,
}

/// The index of an event whose key was fetched from a peer.
pub(crate) const NOT_IN_LOG: u32 = u32::MAX;

#[derive(Clone, Copy, Debug)]
struct KeyUse {
    seq: u64,
    position: u64,
    key: KeyDigest,
}

/// A map by key. Its order does not depend on the hashes, so equal inputs give equal traces. With a million random
/// keys it has fewer cache misses than a B-tree, and less slack than a plain hash table.
type KeyMap<T> = IndexMap<KeyDigest, T>;

/// The event keys of one kind.
#[derive(Debug, Default)]
struct Pool {
    first: KeyMap<FirstCopy>,
    /// Index by stream, for serving the keys of evicted events to peers.
    uses: BTreeMap<Stream, Vec<KeyUse>>,
    uses_count: usize,
    /// Fetched keys may be added before earlier events of their stream.
    is_unsorted: bool,
}

impl Pool {
    fn sort(&mut self) {
        if std::mem::take(&mut self.is_unsorted) {
            self.uses.values_mut().for_each(|uses| uses.sort_by_key(|one| one.seq));
        }
    }

    /// Displaces the keys before `position`, and as many at it as exceed `keys_max`. Returns the streams that have
    /// lost keys.
    ///
    /// All keys of a gap share one position. Of these, the oldest epochs go first, and within an epoch each stream
    /// loses the same share.
    fn displace(&mut self, position: u64, keys_max: usize) -> Vec<Stream> {
        self.sort();
        let count = |uses: &[KeyUse], end: u64| uses.partition_point(|one| one.position < end);
        let mut by_epoch: BTreeMap<u32, usize> = BTreeMap::new();
        let mut excess = self.uses_count - keys_max;
        for (stream, uses) in &self.uses {
            let before = count(uses, position);
            *by_epoch.entry(stream.incarnation.epoch).or_default() +=
                count(uses, position + 1) - before;
            excess = excess.saturating_sub(before);
        }
        let share = |(epoch, all): (u32, usize)| {
            let lost = excess.min(all);
            excess -= lost;
            (epoch, (lost, all.max(1)))
        };
        let shares: BTreeMap<u32, (usize, usize)> = by_epoch.into_iter().map(share).collect();
        let mut streams = Vec::new();
        for (stream, uses) in &mut self.uses {
            let (before, (lost, all)) = (count(uses, position), shares[&stream.incarnation.epoch]);
            let end = before + ((count(uses, position + 1) - before) * lost).div_ceil(all);
            for one in uses.drain(..end) {
                if let Entry::Occupied(first) = self.first.entry(one.key)
                    && first.get().position <= one.position
                {
                    first.swap_remove();
                }
            }
            if end > 0 {
                uses.shrink_to_fit();
                self.uses_count -= end;
                streams.push(*stream);
            }
        }
        streams
    }

    fn has_position(&self, position: u64) -> bool {
        self.uses.values().any(|uses| uses.first().is_some_and(|one| one.position <= position))
    }
}

/// The deduplication index.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    /// For [`KeyKind::Event`] and [`KeyKind::Forwarded`].
    pools: [Pool; 2],
    /// The dot and the batch's log position for each idempotency key.
    idempotency: KeyMap<(Dot, u64)>,
    displaced: Displaced,
    /// For each kind, the newest unexpired epoch that has displaced keys.
    incomplete: [Option<u32>; 3],
}

impl Keys {
    /// Records an event's key. Returns the first copy if the key was already used.
    pub(crate) fn insert(
        &mut self,
        (kind, key): (KeyKind, KeyDigest),
        Dot { stream, seq }: Dot,
        (position, index): (u64, u32),
    ) -> Option<FirstCopy> {
        let pool = self.pools.get_mut(kind as usize)?;
        let uses = pool.uses.entry(stream).or_default();
        pool.is_unsorted |= uses.last().is_some_and(|last| last.seq > seq);
        uses.push(KeyUse { seq, position, key });
        pool.uses_count += 1;
        match pool.first.entry(key) {
            Entry::Occupied(mut first) => {
                first.get_mut().epoch = first.get().epoch.max(stream.incarnation.epoch);
                Some(*first.get())
            }
            Entry::Vacant(vacant) => {
                vacant.insert(FirstCopy { position, index, epoch: stream.incarnation.epoch });
                None
            }
        }
    }

    pub(crate) fn first(&self, (kind, key): (KeyKind, KeyDigest)) -> Option<FirstCopy> {
        self.pools.get(kind as usize)?.first.get(&key).copied()
    }

    pub(crate) fn insert_published(&mut self, key: KeyDigest, dot: Dot, position: u64) {
        self.idempotency.entry(key).or_insert((dot, position));
    }

    pub(crate) fn published(&self, key: &KeyDigest) -> Option<Dot> {
        self.idempotency.get(key).map(|(dot, _)| *dot)
    }

    /// The first `count_max` event keys of a stream that follow `after`, in order.
    pub(crate) fn list_after(
        &mut self,
        after: Dot,
        count_max: usize,
    ) -> Vec<(u64, KeyKind, KeyDigest)> {
        let mut found = Vec::new();
        for (pool, kind) in self.pools.iter_mut().zip(KeyKind::ALL) {
            pool.sort();
            let uses = pool.uses.get(&after.stream).map_or(&[][..], Vec::as_slice);
            let later = &uses[uses.partition_point(|one| one.seq <= after.seq)..];
            found.extend(later.iter().take(count_max).map(|one| (one.seq, kind, one.key)));
        }
        found.sort_by_key(|(seq, ..)| *seq);
        found.truncate(count_max);
        found
    }

    /// Trims each kind to about `keys_max` keys once it exceeds that by a sixteenth, which amortizes the
    /// scan. Returns the streams that lost keys of [`KeyKind::Event`].
    pub(crate) fn limit(&mut self, keys_max: usize) -> Vec<Stream> {
        let is_full = |count: usize| count > keys_max.saturating_add(keys_max / 16);
        let cutoff = |mut positions: Vec<u64>| {
            let last_displaced = positions.len() - keys_max - 1;
            *positions.select_nth_unstable(last_displaced).1 + 1
        };
        let mut displace = |kind: KeyKind, cutoff: u64, stream: &Stream| {
            let (range, epoch) =
                (&mut self.displaced.0[kind as usize], &mut self.incomplete[kind as usize]);
            (range.end, *epoch) =
                (range.end.max(cutoff), Some(stream.incarnation.epoch).max(*epoch));
        };
        let mut streams = Vec::new();
        let pools = self.pools.iter_mut().zip(KeyKind::ALL);
        for (pool, kind) in pools.filter(|(pool, _)| is_full(pool.uses_count)) {
            let cutoff = cutoff(pool.uses.values().flatten().map(|one| one.position).collect());
            let losers = pool.displace(cutoff - 1, keys_max);
            let cutoff = cutoff - u64::from(pool.has_position(cutoff - 1));
            losers.iter().for_each(|stream| displace(kind, cutoff, stream));
            streams.extend(losers.into_iter().filter(|_| kind == KeyKind::Event));
        }
        if is_full(self.idempotency.len()) {
            let cutoff = cutoff(self.idempotency.values().map(|(_, at)| *at).collect());
            for (_, (dot, _)) in self.idempotency.extract_if(.., |_, (_, at)| *at < cutoff) {
                displace(KeyKind::Idempotency, cutoff, &dot.stream);
            }
        }
        streams
    }

    /// Returns the ranges of keys that the next write should delete from disk.
    pub(crate) fn take_displaced(&mut self) -> Displaced {
        let empty = Displaced(self.displaced.0.clone().map(|range| range.end..range.end));
        std::mem::replace(&mut self.displaced, empty)
    }

    /// Returns the position from which this kind's index is complete, if it lost unexpired keys.
    pub(crate) fn complete_from(&self, kind: KeyKind) -> Option<u64> {
        self.incomplete[kind as usize].map(|_| self.displaced.0[kind as usize].end)
    }

    pub(crate) fn expire(&mut self, horizon: u32) {
        for pool in &mut self.pools {
            pool.first.retain(|_, first| first.epoch >= horizon);
            pool.uses.retain(|stream, _| stream.incarnation.epoch >= horizon);
            pool.uses_count = pool.uses.values().map(Vec::len).sum();
        }
        self.idempotency.retain(|_, (dot, _)| dot.stream.incarnation.epoch >= horizon);
        self.incomplete = self.incomplete.map(|epoch| epoch.filter(|epoch| *epoch >= horizon));
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        for pool in &self.pools {
            let uses: usize = pool.uses.values().map(Vec::len).sum();
            assert_eq!(pool.uses_count, uses, "uses of keys");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Incarnation, NodeId};

    fn dot(seq: u8) -> Dot {
        Dot {
            stream: Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() },
            seq: seq.into(),
        }
    }

    #[test]
    fn forwarded_events_do_not_displace_event_keys() {
        let mut keys = Keys::default();
        keys.insert((KeyKind::Event, [1; 16]), dot(1), (1, 0));
        for n in 2..=20 {
            keys.insert((KeyKind::Forwarded, [n; 16]), dot(n), (n.into(), 0));
            keys.insert_published([n; 16], dot(n), n.into());
            assert_eq!(keys.limit(3), []);
        }
        assert!(keys.first((KeyKind::Event, [1; 16])).is_some());
        assert!(keys.first((KeyKind::Forwarded, [17; 16])).is_none());
        assert_eq!([17, 18].map(|n| keys.published(&[n; 16])), [None, Some(dot(18))]);
        assert_eq!(KeyKind::ALL.map(|kind| keys.complete_from(kind)), [None, Some(18), Some(18)]);
        assert_eq!(keys.take_displaced().0, [0..0, 0..18, 0..18]);
        assert_eq!(keys.take_displaced().0, [0..0, 18..18, 18..18]);
        assert_eq!(keys.limit(0), [dot(1).stream]);
        keys.expire(1);
        assert_eq!(KeyKind::ALL.map(|kind| keys.complete_from(kind)), [None; 3]);
    }

    #[test]
    fn fetched_keys_are_displaced_oldest_first() {
        let mut keys = Keys::default();
        let dot = |n: u8| {
            let incarnation = Incarnation { epoch: u32::from(n > 10), boot: 0 };
            let stream = Stream { origin: NodeId([n % 2; 16]), incarnation };
            Dot { stream, seq: n.into() }
        };
        for n in 1..=50 {
            keys.insert((KeyKind::Forwarded, [n; 16]), dot(n), (7, NOT_IN_LOG));
        }
        keys.limit(30);
        let is_kept = |n: &u8| keys.first((KeyKind::Forwarded, [*n; 16])).is_some();
        assert_eq!(Vec::from_iter((1..=50).filter(is_kept)), Vec::from_iter(21..=50));
        assert!(keys.take_displaced().keeps(KeyKind::Forwarded, 7));
    }

    #[test]
    fn keys_are_listed_in_stream_order() {
        let mut keys = Keys::default();
        for n in [5, 6, 1, 2, 3, 4] {
            keys.insert((KeyKind::ALL[usize::from(n % 2)], [n; 16]), dot(n), (0, 0));
        }
        let listed: Vec<u64> = keys.list_after(dot(2), 3).iter().map(|(seq, ..)| *seq).collect();
        assert_eq!(listed, [3, 4, 5]);
    }
}

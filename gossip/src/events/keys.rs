//! The index of used keys, which prevents replays. Only filters and the latest keys stay in memory.
//!
//! Its pages are rebuilt at each start. Files that outlived the process would not do: recovery replays the log into
//! the index, and would take every retained event for its own repeat.

#[cfg(test)]
mod model;
mod pool;
mod runs;
#[cfg(test)]
mod tests;
mod uses;

use std::collections::BinaryHeap;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use self::pool::Pool;
use self::runs::{Aged, Runs};
use crate::events::name_table::{NameTable, NamesId};
use crate::records::channel_names::ChannelNames;
use crate::records::keys::{Displaced, KeyDigest, KeyKind};
use crate::types::id::{Dot, Stream};
use crate::types::paged::Paging;

/// The first event with a given key for some channel names. Every forwarded event has a key on every node, so this is kept small.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FirstCopy {
    pub(crate) position: u64,
    /// Index in the batch, or [`NOT_IN_LOG`].
    pub(crate) index: u32,
    /// The newest epoch with a copy: the key expires with it.
    epoch: u32,
    pub(crate) names: NamesId,
}

/// The index of an event whose key was fetched from a peer.
pub(crate) const NOT_IN_LOG: u32 = u32::MAX;

impl Aged for FirstCopy {
    fn age(&self) -> (u64, u32) {
        (self.position, self.epoch)
    }
}

impl Aged for (Dot, u64) {
    fn age(&self) -> (u64, u32) {
        (self.1, self.0.stream.incarnation.epoch)
    }
}

/// Finds the position up to which keys must go, so that a given number of them go.
struct Oldest {
    count: usize,
    positions: BinaryHeap<u64>,
}

impl Oldest {
    fn new(count: usize) -> Oldest {
        Oldest { count, positions: BinaryHeap::with_capacity(count) }
    }

    /// Returns whether a key at this position would be among the oldest so far.
    fn wants(&self, position: u64) -> bool {
        self.positions.len() < self.count || position < self.last()
    }

    fn add(&mut self, position: u64) {
        if self.positions.len() < self.count {
            self.positions.push(position);
        } else if let Some(mut last) = self.positions.peek_mut().filter(|last| position < **last) {
            *last = position;
        }
    }

    fn last(&self) -> u64 {
        self.positions.peek().copied().unwrap_or(0)
    }
}

/// The deduplication index.
#[derive(Debug)]
pub(crate) struct Keys {
    /// For [`KeyKind::Event`] and [`KeyKind::Forwarded`].
    pools: [Pool; 2],
    pub(crate) names: NameTable,
    /// The dot and the batch's log position for each idempotency key.
    idempotency: Runs<(Dot, u64)>,
    idempotency_count: usize,
    displaced: Displaced,
    /// For each kind, the newest unexpired epoch that has displaced keys.
    incomplete: [Option<u32>; 3],
}

impl Keys {
    pub(crate) fn new(paging: &Paging) -> Keys {
        // By default that is 160 keys of up to 25 bytes, which fill one block of the swap file.
        let entries = NonZeroU16::new(paging.page_entries.get() / 8 * 5);
        let paging =
            Paging { page_entries: entries.unwrap_or(paging.page_entries), ..paging.clone() };
        Keys {
            pools: [Pool::new(&paging), Pool::new(&paging)],
            names: NameTable::new(),
            idempotency: Runs::new(paging),
            idempotency_count: 0,
            displaced: Displaced::default(),
            incomplete: [None; 3],
        }
    }

    /// Records an event's key. Returns the earlier events with that key that were the first for some consumer.
    pub(crate) fn insert(
        &mut self,
        (kind, key): (KeyKind, KeyDigest),
        names: &ChannelNames,
        dot: Dot,
        (position, index): (u64, u32),
    ) -> Vec<FirstCopy> {
        let Some(pool) = self.pools.get_mut(kind as usize) else { return Vec::new() };
        // The copies of a forwarded event are one event, even if a host has dropped its names.
        let names = if kind == KeyKind::Event { self.names.intern(names) } else { 0 };
        let copy = FirstCopy { position, index, epoch: dot.stream.incarnation.epoch, names };
        let covers = |first: &FirstCopy| self.names.get(first.names).covers(self.names.get(names));
        pool.insert(key, dot, copy, covers)
    }

    pub(crate) fn first(&self, (kind, key): (KeyKind, KeyDigest)) -> Option<FirstCopy> {
        self.pools.get(kind as usize)?.first(&key)
    }

    pub(crate) fn insert_published(&mut self, key: KeyDigest, dot: Dot, position: u64) {
        if self.idempotency.get(&key).is_none() {
            self.idempotency.put(key, (dot, position));
            self.idempotency_count += 1;
        }
    }

    pub(crate) fn published(&self, key: &KeyDigest) -> Option<Dot> {
        self.idempotency.get(key).map(|(dot, _)| dot)
    }

    /// The first `count_max` event keys of a stream that follow `after`, in order.
    pub(crate) fn list_after(
        &mut self,
        after: Dot,
        count_max: usize,
    ) -> Vec<(u64, KeyKind, KeyDigest, NamesId)> {
        let mut found = Vec::new();
        for (pool, kind) in self.pools.iter_mut().zip(KeyKind::ALL) {
            let later = pool.list_after(after, count_max).into_iter();
            found.extend(later.map(|one| (one.seq, kind, one.key, one.names)));
        }
        found.sort_by_key(|(seq, ..)| *seq);
        found.truncate(count_max);
        found
    }

    /// Trims each kind to about `keys_max` keys once it exceeds that by a sixteenth, which amortizes the
    /// scan. Returns the streams that lost keys of [`KeyKind::Event`].
    pub(crate) fn limit(&mut self, keys_max: usize) -> Vec<Stream> {
        let is_full = |count: usize| count > keys_max.saturating_add(keys_max / 16);
        let mut displace = |kind: KeyKind, cutoff: u64, stream: &Stream| {
            let (range, epoch) =
                (&mut self.displaced.0[kind as usize], &mut self.incomplete[kind as usize]);
            (range.end, *epoch) =
                (range.end.max(cutoff), Some(stream.incarnation.epoch).max(*epoch));
        };
        let mut streams = Vec::new();
        let pools = self.pools.iter_mut().zip(KeyKind::ALL);
        for (pool, kind) in pools.filter(|(pool, _)| is_full(pool.len())) {
            let (cutoff, losers) = pool.displace(keys_max);
            losers.iter().for_each(|stream| displace(kind, cutoff, stream));
            streams.extend(losers.into_iter().filter(|_| kind == KeyKind::Event));
        }
        if is_full(self.idempotency_count) {
            let cutoff = self.idempotency.oldest(self.idempotency_count - keys_max) + 1;
            for (dot, _) in self.idempotency.list_older((cutoff, 0)) {
                self.idempotency_count -= 1;
                displace(KeyKind::Idempotency, cutoff, &dot.stream);
            }
            self.idempotency.remove_older((cutoff, 0));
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
        self.pools.iter_mut().for_each(|pool| pool.expire(horizon));
        self.idempotency_count -= self.idempotency.list_older((0, horizon)).count();
        self.idempotency.remove_older((0, horizon));
        self.incomplete = self.incomplete.map(|epoch| epoch.filter(|epoch| *epoch >= horizon));
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        self.pools.iter().for_each(Pool::check_invariants);
    }
}

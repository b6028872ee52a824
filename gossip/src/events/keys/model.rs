//! The index of release 0.9, which keeps every key in memory. Tests require the same results from the paged one.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use indexmap::map::Entry;

use super::FirstCopy;
use crate::events::name_table::NamesId;
use crate::records::keys::{Displaced, KeyDigest, KeyKind};
use crate::types::id::{Dot, Stream};

#[derive(Clone, Copy, Debug)]
struct KeyUse {
    seq: u64,
    position: u64,
    key: KeyDigest,
}

type KeyMap<T> = IndexMap<KeyDigest, T>;

#[derive(Debug, Default)]
struct Pool {
    first: KeyMap<FirstCopy>,
    uses: BTreeMap<Stream, Vec<KeyUse>>,
    uses_count: usize,
    is_unsorted: bool,
}

impl Pool {
    fn sort(&mut self) {
        if std::mem::take(&mut self.is_unsorted) {
            self.uses.values_mut().for_each(|uses| uses.sort_by_key(|one| one.seq));
        }
    }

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

#[derive(Debug, Default)]
pub(super) struct Keys {
    pools: [Pool; 2],
    idempotency: KeyMap<(Dot, u64)>,
    displaced: Displaced,
    incomplete: [Option<u32>; 3],
}

impl Keys {
    pub(super) fn insert(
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
                vacant.insert(FirstCopy {
                    position,
                    index,
                    epoch: stream.incarnation.epoch,
                    names: 0,
                });
                None
            }
        }
    }

    pub(super) fn first(&self, (kind, key): (KeyKind, KeyDigest)) -> Option<FirstCopy> {
        self.pools.get(kind as usize)?.first.get(&key).copied()
    }

    pub(super) fn insert_published(&mut self, key: KeyDigest, dot: Dot, position: u64) {
        self.idempotency.entry(key).or_insert((dot, position));
    }

    pub(super) fn published(&self, key: &KeyDigest) -> Option<Dot> {
        self.idempotency.get(key).map(|(dot, _)| *dot)
    }

    pub(super) fn list_after(
        &mut self,
        after: Dot,
        count_max: usize,
    ) -> Vec<(u64, KeyKind, KeyDigest, NamesId)> {
        let mut found = Vec::new();
        for (pool, kind) in self.pools.iter_mut().zip(KeyKind::ALL) {
            pool.sort();
            let uses = pool.uses.get(&after.stream).map_or(&[][..], Vec::as_slice);
            let later = &uses[uses.partition_point(|one| one.seq <= after.seq)..];
            found.extend(later.iter().take(count_max).map(|one| (one.seq, kind, one.key, 0)));
        }
        found.sort_by_key(|(seq, ..)| *seq);
        found.truncate(count_max);
        found
    }

    pub(super) fn limit(&mut self, keys_max: usize) -> Vec<Stream> {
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

    pub(super) fn take_displaced(&mut self) -> Displaced {
        let empty = Displaced(self.displaced.0.clone().map(|range| range.end..range.end));
        std::mem::replace(&mut self.displaced, empty)
    }

    pub(super) fn complete_from(&self, kind: KeyKind) -> Option<u64> {
        self.incomplete[kind as usize].map(|_| self.displaced.0[kind as usize].end)
    }

    pub(super) fn expire(&mut self, horizon: u32) {
        for pool in &mut self.pools {
            pool.first.retain(|_, first| first.epoch >= horizon);
            pool.uses.retain(|stream, _| stream.incarnation.epoch >= horizon);
            pool.uses_count = pool.uses.values().map(Vec::len).sum();
        }
        self.idempotency.retain(|_, (dot, _)| dot.stream.incarnation.epoch >= horizon);
        self.incomplete = self.incomplete.map(|epoch| epoch.filter(|epoch| *epoch >= horizon));
    }
}

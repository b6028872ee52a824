//! The event keys of one kind.
//!
//! A key has an entry for its first copy, and one of the next *rank* for each later copy that is addressed to other
//! channel names. So staging's key does not suppress production's event, and a new key still takes one lookup.

use std::collections::BTreeMap;

use super::runs::Runs;
use super::uses::{KeyUse, Uses};
use super::{FirstCopy, Oldest};
use crate::records::keys::KeyDigest;
use crate::types::id::{Dot, Stream};
use crate::types::paged::Paging;

#[derive(Debug)]
pub(super) struct Pool {
    paging: Paging,
    /// Each entry lives as long as the use that added it, so both can be removed by their age, unread.
    first: Runs<FirstCopy>,
    /// The few keys that were used again in a later epoch, and so outlive their first use. They hide those in `first`.
    renewed: Runs<FirstCopy>,
    /// Index by stream, for serving the keys of evicted events to peers.
    uses: BTreeMap<Stream, Uses>,
    uses_count: usize,
}

/// Returns the digest under which a key's entry of this rank is stored. For rank 0 that is the key itself.
fn ranked(key: KeyDigest, rank: usize) -> KeyDigest {
    // An odd factor spreads the rank over all bits, which the filters use without hashing.
    let mask = (rank as u128).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    (u128::from_le_bytes(key) ^ mask).to_le_bytes()
}

impl Pool {
    pub(super) fn new(paging: &Paging) -> Pool {
        let (first, renewed) = (Runs::new(paging.clone()), Runs::new(paging.clone()));
        Pool { paging: paging.clone(), first, renewed, uses: BTreeMap::new(), uses_count: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.uses_count
    }

    /// Records a copy of an event. Returns the earlier copies that have an entry. This copy gets one too, unless one
    /// of them `covers` its channel names.
    pub(super) fn insert(
        &mut self,
        key: KeyDigest,
        dot: Dot,
        copy: FirstCopy,
        covers: impl Fn(&FirstCopy) -> bool,
    ) -> Vec<FirstCopy> {
        let (mut earlier, mut entry) = (Vec::new(), key);
        while let Some(known) = self.first(&entry) {
            let first = FirstCopy { epoch: known.epoch.max(copy.epoch), ..known };
            if first != known {
                self.renewed.remove(BTreeMap::from([(entry, known.position)]));
                self.renewed.put(entry, first);
            }
            earlier.push(first);
            entry = ranked(key, earlier.len());
        }
        let has_entry = !earlier.iter().any(covers);
        // Each entry of a key has another id of names, so their number fits.
        let rank = if has_entry { earlier.len() as u16 } else { 0 };
        let uses = self.uses.entry(dot.stream).or_insert_with(|| Uses::new(&self.paging));
        uses.push(KeyUse { seq: dot.seq, position: copy.position, key, names: copy.names, rank });
        self.uses_count += 1;
        if has_entry {
            self.first.put(entry, copy);
        }
        earlier
    }

    pub(super) fn first(&self, key: &KeyDigest) -> Option<FirstCopy> {
        self.renewed.get(key).or_else(|| self.first.get(key))
    }

    pub(super) fn list_after(&mut self, after: Dot, count_max: usize) -> Vec<KeyUse> {
        let Some(uses) = self.uses.get_mut(&after.stream) else { return Vec::new() };
        uses.sort();
        uses.list_after(after.seq, count_max)
    }

    /// Displaces the oldest keys beyond `keys_max`. Returns the first position that still has keys, and the streams
    /// that have lost some.
    ///
    /// All keys of a gap share one position. Of these, the oldest epochs go first, and within an epoch each stream
    /// loses the same share.
    pub(super) fn displace(&mut self, keys_max: usize) -> (u64, Vec<Stream>) {
        let mut excess = self.uses_count - keys_max;
        let position = self.last_position(excess);
        let count = |uses: &Uses| {
            let before = uses.count_before(position);
            (before, uses.count_before(position + 1).saturating_sub(before))
        };
        let counts = Vec::from_iter(self.uses.values().map(count));
        let mut by_epoch: BTreeMap<u32, usize> = BTreeMap::new();
        for (stream, (before, at)) in self.uses.keys().zip(&counts) {
            *by_epoch.entry(stream.incarnation.epoch).or_default() += at;
            excess = excess.saturating_sub(*before);
        }
        let share = |(epoch, all): (u32, usize)| {
            let lost = excess.min(all);
            excess -= lost;
            (epoch, (lost, all.max(1)))
        };
        let shares: BTreeMap<u32, (usize, usize)> = by_epoch.into_iter().map(share).collect();

        // In log order, every use before `position` goes. Only the others must be read, to remove their keys by name.
        let floor = if self.uses.values().all(Uses::is_in_log_order) { position } else { 0 };
        self.first.remove_older((floor, 0));
        let (named_from, chunk_count) =
            (floor.min(self.renewed.position_min()), self.first.run_entries());
        let mut remove = |keys: BTreeMap<KeyDigest, u64>| {
            self.renewed.remove(keys.clone());
            self.first.remove(keys);
        };
        let (mut streams, mut removed, mut cutoff) = (Vec::new(), BTreeMap::new(), position + 1);
        for ((stream, uses), (before, at)) in self.uses.iter_mut().zip(counts) {
            let (lost, all) = shares[&stream.incarnation.epoch];
            let count = before + (at * lost).div_ceil(all);
            let next = uses.remove(count, named_from, |KeyUse { key, position, rank, .. }| {
                let latest: &mut u64 = removed.entry(ranked(key, rank.into())).or_default();
                *latest = position.max(*latest);
                if removed.len() >= chunk_count {
                    remove(std::mem::take(&mut removed));
                }
            });
            if next.is_some_and(|next| next <= position) {
                cutoff = position;
            }
            streams.extend((count > 0).then_some(*stream));
        }
        remove(removed);
        self.uses_count = self.uses.values().map(Uses::len).sum();
        (cutoff, streams)
    }

    /// Sorts the uses, and returns the highest position among the `count` oldest.
    fn last_position(&mut self, count: usize) -> u64 {
        self.uses.values_mut().for_each(Uses::sort);
        // Bisects for a position with fewer than `count` uses before it. The pages before it need not be read.
        let bounds = |position| self.uses.values().map(move |uses| uses.estimate_before(position));
        let floor = (0..u64::BITS).rev().fold(0, |floor, bit| {
            let next = floor | 1 << bit;
            if bounds(next).map(|(_, max)| max).sum::<usize>() < count { next } else { floor }
        });
        let mut oldest = Oldest::new(count - bounds(floor).map(|(min, _)| min).sum::<usize>());
        for (uses, (skipped_count, _)) in self.uses.values().zip(bounds(floor)) {
            uses.add_positions(skipped_count, &mut oldest);
        }
        oldest.last()
    }

    pub(super) fn expire(&mut self, horizon: u32) {
        self.first.remove_older((0, horizon));
        self.renewed.remove_older((0, horizon));
        self.uses.retain(|stream, _| stream.incarnation.epoch >= horizon);
        self.uses_count = self.uses.values().map(Uses::len).sum();
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self) {
        assert_eq!(self.uses_count, self.uses.values().map(Uses::len).sum(), "uses of keys");
    }
}

//! The event keys of one kind.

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
    first: Runs<FirstCopy>,
    /// Index by stream, for serving the keys of evicted events to peers.
    uses: BTreeMap<Stream, Uses>,
    uses_count: usize,
}

impl Pool {
    pub(super) fn new(paging: &Paging) -> Pool {
        let first = Runs::new(paging.clone());
        Pool { paging: paging.clone(), first, uses: BTreeMap::new(), uses_count: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.uses_count
    }

    /// Records a copy of an event. Returns the first one if the key was already used.
    pub(super) fn insert(
        &mut self,
        key: KeyDigest,
        dot: Dot,
        copy: FirstCopy,
    ) -> Option<FirstCopy> {
        let uses = self.uses.entry(dot.stream).or_insert_with(|| Uses::new(&self.paging));
        uses.push(KeyUse { seq: dot.seq, position: copy.position, key });
        self.uses_count += 1;
        let known = self.first.get(&key);
        let first = known.map(|first| FirstCopy { epoch: first.epoch.max(copy.epoch), ..first });
        if known.is_none() || known != first {
            self.first.put(key, first.unwrap_or(copy));
        }
        first
    }

    pub(super) fn first(&self, key: &KeyDigest) -> Option<FirstCopy> {
        self.first.get(key)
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

        let (mut streams, mut removed, mut cutoff) = (Vec::new(), BTreeMap::new(), position + 1);
        for ((stream, uses), (before, at)) in self.uses.iter_mut().zip(counts) {
            let (lost, all) = shares[&stream.incarnation.epoch];
            let count = before + (at * lost).div_ceil(all);
            let next = uses.remove(count, |KeyUse { key, position, .. }| {
                self.uses_count -= 1;
                let latest: &mut u64 = removed.entry(key).or_default();
                *latest = position.max(*latest);
                if removed.len() >= self.first.run_entries() {
                    self.first.remove(&std::mem::take(&mut removed));
                }
            });
            if next.is_some_and(|next| next <= position) {
                cutoff = position;
            }
            streams.extend((count > 0).then_some(*stream));
        }
        self.first.remove(&removed);
        (cutoff, streams)
    }

    /// Sorts the uses, and returns the highest position among the `count` oldest.
    fn last_position(&mut self, count: usize) -> u64 {
        let mut oldest = Oldest::new(count);
        for uses in self.uses.values_mut() {
            uses.sort();
            uses.add_positions(&mut oldest);
        }
        oldest.last()
    }

    pub(super) fn expire(&mut self, horizon: u32) {
        self.first.remove_older((0, horizon), |_| ());
        self.uses.retain(|stream, _| stream.incarnation.epoch >= horizon);
        self.uses_count = self.uses.values().map(Uses::len).sum();
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self) {
        assert_eq!(self.uses_count, self.uses.values().map(Uses::len).sum(), "uses of keys");
    }
}

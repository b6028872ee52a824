//! A map by key that keeps about three bytes for each entry in memory.
//!
//! New entries collect in a tail. A full tail is sorted and paged out as a *run*, with a Bloom filter, so that a new
//! key rarely reads a page. Runs are never merged: keys leave in about the order in which they came, so old runs
//! become empty by themselves.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Oldest;
use crate::records::keys::KeyDigest;
use crate::types::paged::{Paging, Swapped};

/// A block of a filter is one cache line. At 16 bits for each key, one lookup in a thousand is a false positive.
const KEYS_PER_BLOCK: usize = 32;

type Block = [u64; 8];
type Page<V> = Swapped<Vec<(KeyDigest, V)>>;

/// A value that is removed by its age.
pub(super) trait Aged: Copy + Serialize + DeserializeOwned {
    /// Returns its log position and its epoch.
    fn age(&self) -> (u64, u32);
}

/// A key's block in every filter, and its bit in each word of that block.
#[derive(Clone, Copy)]
struct Probe(usize, Block);

#[derive(Debug)]
struct Run<V> {
    /// It keeps the bits of removed keys.
    filter: Vec<Block>,
    /// Each page with a lower bound of its keys.
    pages: Vec<(KeyDigest, Page<V>)>,
    /// Lower bounds of the positions and of the epochs.
    oldest: (u64, u32),
}

#[derive(Debug)]
pub(super) struct Runs<V> {
    paging: Paging,
    /// Its order does not depend on the hashes, so equal inputs give equal traces.
    tail: IndexMap<KeyDigest, V>,
    /// Oldest first. A later entry hides an earlier one with its key.
    runs: Vec<Run<V>>,
}

fn older(a: (u64, u32), b: (u64, u32)) -> (u64, u32) {
    (a.0.min(b.0), a.1.min(b.1))
}

impl<V: Aged> Run<V> {
    /// Returns the index of the page that may have a key.
    fn find(&self, key: &KeyDigest, Probe(block, bits): &Probe) -> Option<usize> {
        let missing =
            self.filter[*block].iter().zip(bits).fold(0, |all, (has, bit)| all | bit & !has);
        (missing == 0)
            .then(|| self.pages.partition_point(|(first, _)| first <= key).checked_sub(1))?
    }

    /// Removes entries from one page, and the page itself if none is left.
    fn retain(
        &mut self,
        index: usize,
        paging: &Paging,
        keeps: impl FnMut(&(KeyDigest, V)) -> bool,
    ) {
        let mut entries = self.pages[index].1.read().unwrap_or_default();
        let count = entries.len();
        entries.retain(keeps);
        if entries.is_empty() {
            self.pages.remove(index);
        } else if entries.len() < count {
            self.pages[index].1 = paging.store(&entries);
        }
    }
}

impl<V: Aged> Runs<V> {
    pub(super) fn new(paging: Paging) -> Runs<V> {
        Runs { paging, tail: IndexMap::new(), runs: Vec::new() }
    }

    /// Returns the number of entries in a new run.
    pub(super) fn run_entries(&self) -> usize {
        usize::from(self.paging.page_entries.get()).pow(2)
    }

    fn blocks_count(&self) -> usize {
        self.run_entries().div_ceil(KEYS_PER_BLOCK)
    }

    /// Keys are digests, so their bits need no hashing.
    fn probe(&self, key: &KeyDigest) -> Probe {
        let key = u128::from_le_bytes(*key);
        let block = (key >> 64) as u64 % self.blocks_count() as u64;
        Probe(block as usize, std::array::from_fn(|word| 1 << (key as u64 >> (6 * word) & 63)))
    }

    pub(super) fn get(&self, key: &KeyDigest) -> Option<V> {
        self.tail.get(key).copied().or_else(|| {
            let probe = self.probe(key);
            self.runs.iter().rev().find_map(|run| {
                let entries = run.pages[run.find(key, &probe)?].1.read()?;
                entries.into_iter().find(|(other, _)| other == key).map(|(_, value)| value)
            })
        })
    }

    /// Adds or replaces an entry. A replacement must have the same position and no lower epoch, so that it is never
    /// removed before the entry that it hides.
    pub(super) fn put(&mut self, key: KeyDigest, value: V) {
        self.tail.insert(key, value);
        if self.tail.len() < self.run_entries() {
            return;
        }
        let mut entries = Vec::from_iter(std::mem::take(&mut self.tail));
        entries.sort_unstable_by_key(|(key, _)| u128::from_be_bytes(*key));
        let (mut filter, mut oldest) = (vec![Block::default(); self.blocks_count()], value.age());
        for (key, value) in &entries {
            let Probe(block, bits) = self.probe(key);
            filter[block].iter_mut().zip(bits).for_each(|(word, bit)| *word |= bit);
            oldest = older(oldest, value.age());
        }
        let pages = entries.chunks(self.paging.page_entries.get().into());
        let pages = pages.map(|page| (page[0].0, self.paging.store(&page.to_vec()))).collect();
        self.runs.push(Run { filter, pages, oldest });
    }

    /// Removes each of these keys, unless its entry has a later position.
    pub(super) fn remove(&mut self, keys: &BTreeMap<KeyDigest, u64>) {
        let Some(last) = keys.values().copied().max() else { return };
        let keeps = |key: &KeyDigest, value: &V| keys.get(key).is_none_or(|at| value.age().0 > *at);
        self.tail.retain(|key, value| value.age().0 > last || keeps(key, value));
        for index in (0..self.runs.len()).rev() {
            let run = &self.runs[index];
            if run.oldest.0 > last {
                continue;
            }
            let pages =
                BTreeSet::from_iter(keys.keys().filter_map(|key| run.find(key, &self.probe(key))));
            for page in pages.into_iter().rev() {
                self.runs[index].retain(page, &self.paging, |(key, value)| keeps(key, value));
            }
        }
        self.runs.retain(|run| !run.pages.is_empty());
    }

    /// Removes the entries before `position` and those before `epoch`, and passes each to `removed`.
    pub(super) fn remove_older(
        &mut self,
        (position, epoch): (u64, u32),
        mut removed: impl FnMut(&V),
    ) {
        let is_older = |age: (u64, u32)| age.0 < position || age.1 < epoch;
        let mut keeps = |value: &V| {
            let is_removed = is_older(value.age());
            is_removed.then(|| removed(value)).is_none()
        };
        self.tail.retain(|_, value| keeps(value));
        for run in self.runs.iter_mut().filter(|run| is_older(run.oldest)) {
            for page in (0..run.pages.len()).rev() {
                run.retain(page, &self.paging, |(_, value)| keeps(value));
            }
            run.oldest = (run.oldest.0.max(position), run.oldest.1.max(epoch));
        }
        self.runs.retain(|run| !run.pages.is_empty());
    }

    /// Returns the highest position among the `count` oldest entries. No entry may have been replaced.
    pub(super) fn oldest(&self, count: usize) -> u64 {
        let mut oldest = Oldest::new(count);
        for run in &self.runs {
            if oldest.wants(run.oldest.0) {
                let entries = run.pages.iter().filter_map(|(_, page)| page.read()).flatten();
                entries.for_each(|(_, value)| oldest.add(value.age().0));
            }
        }
        self.tail.values().for_each(|value| oldest.add(value.age().0));
        oldest.last()
    }
}

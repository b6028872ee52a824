//! A map by key that keeps about three bytes for each entry in memory.
//!
//! New entries collect in a tail. A full tail is sorted and paged out as a *run*, with a Bloom filter, so that a new
//! key rarely reads a page. Runs are never merged: keys leave in about the order in which they came, so old runs
//! become empty by themselves.
//!
//! Old pages may be on a slow disk. So removal by age reads none, and every scan goes in the order of writing, which
//! lets the kernel read ahead.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use indexmap::IndexMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Oldest;
use crate::records::keys::KeyDigest;
use crate::types::paged::{Paging, Swapped};

/// A block of a filter is one cache line. At 16 bits for each key, one lookup in a thousand is a false positive.
const KEYS_PER_BLOCK: usize = 32;

#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Block([u64; 8]);

/// The keys, then their values. So a false positive decodes nothing.
type Page<V> = Swapped<(Bytes, Vec<V>)>;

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
    /// Lower bounds of the positions and of the epochs. An entry below either counts as removed.
    oldest: (u64, u32),
    /// Upper bounds of the positions and of the epochs.
    newest: (u64, u32),
}

#[derive(Debug)]
pub(super) struct Runs<V> {
    paging: Paging,
    /// Its order does not depend on the hashes, so equal inputs give equal traces.
    tail: IndexMap<KeyDigest, V>,
    /// Oldest first.
    runs: Vec<Run<V>>,
}

fn older(a: (u64, u32), b: (u64, u32)) -> (u64, u32) {
    (a.0.min(b.0), a.1.min(b.1))
}

fn newer(a: (u64, u32), b: (u64, u32)) -> (u64, u32) {
    (a.0.max(b.0), a.1.max(b.1))
}

fn is_below(age: (u64, u32), (position, epoch): (u64, u32)) -> bool {
    age.0 < position || age.1 < epoch
}

fn store<V: Aged>(entries: &[(KeyDigest, V)], paging: &Paging) -> Page<V> {
    let (keys, values): (Vec<KeyDigest>, Vec<V>) = entries.iter().copied().unzip();
    paging.store(&(keys.into_flattened().into(), values))
}

impl<V: Aged> Run<V> {
    /// Every new key asks every run, so this is the hottest code of a start.
    #[inline]
    fn may_have(&self, Probe(block, bits): &Probe) -> bool {
        let words = self.filter[*block].0.iter().zip(&bits.0);
        words.fold(0, |missing, (has, bit)| missing | bit & !has) == 0
    }

    /// Returns the index of the only page that can have a key.
    fn find(&self, key: &KeyDigest) -> Option<usize> {
        self.pages.partition_point(|(first, _)| first <= key).checked_sub(1)
    }

    fn get(&self, key: &KeyDigest) -> Option<V> {
        let search = |keys: &[u8]| keys.as_chunks().0.binary_search(key).ok();
        let (index, values) = self.pages[self.find(key)?].1.search(search)?;
        values.get(index).copied().filter(|value| !is_below(value.age(), self.oldest))
    }

    fn read(&self, page: usize) -> Vec<(KeyDigest, V)> {
        let (keys, values) = self.pages[page].1.read().unwrap_or_default();
        let mut entries = Vec::from_iter(keys.as_chunks().0.iter().copied().zip(values));
        entries.retain(|(_, value)| !is_below(value.age(), self.oldest));
        entries
    }

    fn values(&self) -> impl Iterator<Item = V> {
        (0..self.pages.len()).flat_map(|page| self.read(page)).map(|(_, value)| value)
    }

    /// Removes entries from some pages, and those pages of which nothing is left.
    fn retain(
        &mut self,
        pages: BTreeSet<usize>,
        paging: &Paging,
        mut keeps: impl FnMut(&(KeyDigest, V)) -> bool,
    ) {
        let mut emptied_count = 0;
        for page in pages {
            let page = page - emptied_count;
            let mut entries = self.read(page);
            let count = entries.len();
            entries.retain(&mut keeps);
            if entries.is_empty() {
                self.pages.remove(page);
                emptied_count += 1;
            } else if entries.len() < count {
                self.pages[page].1 = store(&entries, paging);
            }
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
        let bits = std::array::from_fn(|word| 1 << (key as u64 >> (6 * word) & 63));
        Probe(block as usize, Block(bits))
    }

    pub(super) fn get(&self, key: &KeyDigest) -> Option<V> {
        self.tail.get(key).copied().or_else(|| {
            let probe = self.probe(key);
            self.runs.iter().rev().filter(|run| run.may_have(&probe)).find_map(|run| run.get(key))
        })
    }

    /// Adds an entry, whose key must be absent.
    pub(super) fn put(&mut self, key: KeyDigest, value: V) {
        self.tail.insert(key, value);
        if self.tail.len() < self.run_entries() {
            return;
        }
        let mut entries = Vec::from_iter(std::mem::take(&mut self.tail));
        entries.sort_unstable_by_key(|(key, _)| u128::from_be_bytes(*key));
        let mut filter = vec![Block::default(); self.blocks_count()];
        let (mut oldest, mut newest) = (value.age(), value.age());
        for (key, value) in &entries {
            let Probe(block, bits) = self.probe(key);
            filter[block].0.iter_mut().zip(bits.0).for_each(|(word, bit)| *word |= bit);
            (oldest, newest) = (older(oldest, value.age()), newer(newest, value.age()));
        }
        let pages = entries.chunks(self.paging.page_entries.get().into());
        let pages = pages.map(|page| (page[0].0, store(page, &self.paging))).collect();
        self.runs.push(Run { filter, pages, oldest, newest });
    }

    /// Removes each of these keys, unless its entry has a later position.
    pub(super) fn remove(&mut self, mut keys: BTreeMap<KeyDigest, u64>) {
        let Some(last) = keys.values().copied().max() else { return };
        for (key, position) in &keys {
            if self.tail.get(key).is_some_and(|value| value.age().0 <= *position) {
                self.tail.swap_remove(key);
            }
        }
        for index in 0..self.runs.len() {
            let run = &self.runs[index];
            if run.oldest.0 > last {
                continue;
            }
            let candidates = keys.keys().filter(|key| run.may_have(&self.probe(key)));
            let pages = BTreeSet::from_iter(candidates.filter_map(|key| run.find(key)));
            // A key that was found is in no later run, where a false positive would cost a read.
            self.runs[index].retain(pages, &self.paging, |(key, value)| {
                keys.remove(key).is_none_or(|position| value.age().0 > position)
            });
        }
        self.runs.retain(|run| !run.pages.is_empty());
    }

    /// Removes the entries before a position and those before an epoch. Reads no page.
    pub(super) fn remove_older(&mut self, bounds: (u64, u32)) {
        self.tail.retain(|_, value| !is_below(value.age(), bounds));
        self.runs.retain_mut(|run| {
            run.oldest = newer(run.oldest, bounds);
            !is_below(run.newest, bounds)
        });
    }

    /// Returns the values that [`Runs::remove_older`] would remove.
    pub(super) fn list_older(&self, bounds: (u64, u32)) -> impl Iterator<Item = V> {
        let runs = self.runs.iter().filter(move |run| is_below(run.oldest, bounds));
        let values = runs.flat_map(Run::values).chain(self.tail.values().copied());
        values.filter(move |value| is_below(value.age(), bounds))
    }

    /// Returns a lower bound of the positions. Reads no page.
    pub(super) fn position_min(&self) -> u64 {
        let tail = self.tail.values().map(|value| value.age().0);
        self.runs.iter().map(|run| run.oldest.0).chain(tail).min().unwrap_or(u64::MAX)
    }

    /// Returns the highest position among the `count` oldest entries.
    pub(super) fn oldest(&self, count: usize) -> u64 {
        let mut oldest = Oldest::new(count);
        for run in &self.runs {
            if oldest.wants(run.oldest.0) {
                run.values().for_each(|value| oldest.add(value.age().0));
            }
        }
        self.tail.values().for_each(|value| oldest.add(value.age().0));
        oldest.last()
    }
}

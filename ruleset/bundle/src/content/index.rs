//! Validates content once, and builds the in-memory index that makes later reads constant-time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::catalog::{Catalog, ParamEntry, TableEntry};
use super::cell::{Key, KeyPart};
use super::draft::write_row;
use super::row::Layout;
use super::targeting::{Override, Targeting};
use super::{ContentError, TARGETING_FILE, TEMPLATE_LIST, invalid};
use crate::limits::BUNDLE_BYTES_MAX;
use crate::schedule::Activity;

/// The positions of everything in one content stream. It takes 12 bytes per table row.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    pub(super) catalog: Catalog,
    pub(super) params: Vec<Rows>,
    pub(super) tables: Vec<(Rows, Slots)>,
    pub(super) files: Vec<Range<usize>>,
    pub(crate) targeting: Targeting,
    /// For the index of a parameter, a one-cell row per targeted override.
    pub(super) targeted_rows: BTreeMap<usize, Vec<Vec<u8>>>,
    /// The timers that overrides depend on. The image adds them.
    pub(crate) timers: BTreeMap<u16, Arc<Activity>>,
}

/// Consecutive rows of one layout.
#[derive(Clone, Debug)]
pub(super) struct Rows {
    pub(super) layout: Layout,
    /// The offset of each row in the stream.
    pub(super) starts: Vec<u32>,
}

impl Rows {
    /// Validates `count` rows at `*at`, and moves `at` past them.
    fn scan(layout: Layout, count: usize, stream: &[u8], at: &mut usize) -> Option<Rows> {
        // A row takes at least one byte, which bounds the allocation.
        let mut starts = Vec::with_capacity(count.min(stream.len()));
        for _ in 0..count {
            starts.push(u32::try_from(*at).ok()?);
            *at += layout.check(stream.get(*at..)?)?;
        }
        Some(Rows { layout, starts })
    }
}

/// A half-full hash table with linear probing. A slot holds a row's offset in the low [`START_BITS`] and a
/// hash tag above them; 0 marks a free slot. Small slots stay in the CPU cache, so a lookup misses the cache
/// only for the row.
#[derive(Clone, Debug)]
pub(super) struct Slots(Vec<u32>);

/// Enough for every offset in the largest bundle.
const START_BITS: u32 = BUNDLE_BYTES_MAX.next_power_of_two().ilog2();
const START_MASK: u32 = (1 << START_BITS) - 1;

impl Slots {
    /// Builds the hash table. Returns `None` unless the keys strictly ascend, which proves them unique.
    fn of(rows: &Rows, key: usize, stream: &[u8]) -> Option<Slots> {
        let mut slots = Slots(vec![0; rows.starts.len() * 2 + 1]);
        let mut previous = None;
        for start in &rows.starts {
            let key = rows.layout.key(stream.get(*start as usize..)?, key)?;
            if previous.replace(key) >= Some(key) || *start > START_MASK {
                return None;
            }
            let (mut at, tag) = slots.home(hash(key));
            while slots.0[at] != 0 {
                at = slots.next_slot(at);
            }
            slots.0[at] = tag | start;
        }
        Some(slots)
    }

    /// Returns the first slot to probe for a key, and the key's hash tag.
    #[inline]
    fn home(&self, hash: u64) -> (usize, u32) {
        ((((hash >> 32) * self.0.len() as u64) >> 32) as usize, hash as u32 & !START_MASK)
    }

    #[inline]
    fn next_slot(&self, at: usize) -> usize {
        if at + 1 < self.0.len() { at + 1 } else { 0 }
    }

    /// Returns the first row that `row_at` accepts, among those whose tag matches `hash`.
    #[inline]
    pub(super) fn find<T>(&self, hash: u64, row_at: impl Fn(usize) -> Option<T>) -> Option<T> {
        let (mut at, tag) = self.home(hash);
        loop {
            let slot = *self.0.get(at).filter(|slot| **slot != 0)?;
            if slot & !START_MASK == tag
                && let Some(row) = row_at((slot & START_MASK) as usize)
            {
                return Some(row);
            }
            at = self.next_slot(at);
        }
    }
}

/// A fast, unkeyed hash. Keys come from a signed bundle, and the hash is never stored.
#[inline]
pub(super) fn hash(key: Key<'_>) -> u64 {
    let state = match key {
        Key::Int(key) => mix(0, key as u64),
        Key::Text(text) => {
            let (words, tail) = text.as_bytes().as_chunks::<8>();
            let state = words.iter().map(|word| u64::from_le_bytes(*word)).fold(0, mix);
            mix_tail(state, tail)
        }
    };
    mix(state, 0)
}

/// Returns the [`hash`] of the joined key, without building it.
pub(super) fn hash_parts(parts: &[KeyPart<'_>]) -> u64 {
    let (mut state, mut word, mut filled) = (0, [0_u8; 8], 0_usize);
    KeyPart::join(parts, |byte| {
        word[filled] = byte;
        filled = (filled + 1) % word.len();
        if filled == 0 {
            state = mix(state, u64::from_le_bytes(word));
        }
    });
    mix(mix_tail(state, &word[..filled]), 0)
}

#[inline]
fn mix(state: u64, word: u64) -> u64 {
    let (low, high) = (state ^ word ^ 0x243f_6a88_85a3_08d3).carrying_mul(0x9e37_79b9_7f4a_7c15, 0);
    high ^ low
}

#[inline]
fn mix_tail(state: u64, tail: &[u8]) -> u64 {
    mix(state, tail.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)))
}

impl Index {
    /// Validates a stream, in linear time. An empty one is a version without content.
    pub(crate) fn of(stream: &[u8]) -> Result<Index, ContentError> {
        if stream.is_empty() {
            return Ok(Index::default());
        }
        let (mut catalog, rest) = Catalog::read(stream)?;
        let (mut index, mut at) = (Index::default(), stream.len() - rest.len());
        for ParamEntry { def, scopes } in &catalog.params {
            match Rows::scan(Layout::for_param(&def.ty), 1 + scopes.len(), stream, &mut at) {
                Some(rows) => index.params.push(rows),
                None => return invalid(format!("parameter `{}` has an invalid value", def.name)),
            }
        }
        for TableEntry { def, rows } in &catalog.tables {
            let Some(rows) = Rows::scan(Layout::of(&def.columns), *rows, stream, &mut at) else {
                return invalid(format!("table `{}` has an invalid row", def.name));
            };
            let Some(slots) = Slots::of(&rows, def.key, stream) else {
                return invalid(format!("table `{}` has a repeated or unordered key", def.name));
            };
            index.tables.push((rows, slots));
        }
        for file in &catalog.files {
            let start = at;
            at = at.saturating_add(file.length);
            index.files.push(start..at);
        }
        if at != stream.len() {
            return invalid(format!("it is {} bytes long, its catalog says {at}", stream.len()));
        }
        if let Some(list) = catalog.file(TEMPLATE_LIST) {
            catalog.files.remove(list);
            for path in String::from_utf8_lossy(&stream[index.files.remove(list)]).lines() {
                match catalog.file(path) {
                    Some(file) => catalog.files[file].is_template = true,
                    None => return invalid("it lists a template that is not among its files"),
                }
            }
        }
        if let Some(file) = catalog.file(TARGETING_FILE) {
            catalog.files.remove(file);
            index.targeting = Targeting::decode(&stream[index.files.remove(file)])?;
        }
        for (name, overrides) in &index.targeting.cells {
            let Ok(param) = catalog.params.binary_search_by(|one| one.def.name.cmp(name)) else {
                return invalid("it has an override of an unknown text or list parameter");
            };
            let row = |one: &Override| {
                let (layout, mut row) = (&index.params[param].layout, Vec::new());
                write_row(layout, std::slice::from_ref(&one.value), &mut row).map(|()| row)
            };
            let Some(rows) = overrides.iter().map(row).collect() else {
                return invalid(format!("a value of `{name}` does not fit its type"));
            };
            index.targeted_rows.insert(param, rows);
        }
        Ok(Index { catalog, ..index })
    }

    pub(crate) fn timer_active(&self, timer: u16, now_ms: i64) -> bool {
        self.timers.get(&timer).is_some_and(|timer| timer.at(now_ms))
    }
}

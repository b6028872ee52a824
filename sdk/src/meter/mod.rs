//! The counters of one version, and their conversion into batches.
//!
//! This module is public only for the agent, and can change in any release.

mod calls;
mod lane;
mod names;

use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicU64, fence};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_bundle::context::ContextView;
use cairn_bundle::image::Image;
use cairn_bundle::inputs::calls::{self as text, LATER_COUNTERS, ON, SEPARATOR, UNSTATED};
use cairn_bundle::inputs::{self, InputSet};
use cairn_bundle::ir::{On, Type};
use cairn_bundle::loot::{Drop, Gives};
use cairn_bundle::meta::FragmentMeta;
use cairn_bundle::scope::Scope;
use cairn_bundle::value::Value;

use self::calls::{Calls, Omissions, Roll};
pub(crate) use self::lane::Call;
pub use self::lane::Recorder;
use self::lane::{Lane, Layout, Sample, counters};
use self::names::Names;
pub use self::names::{Item, Since};
use crate::ImageBytes;
use crate::report::{
    BODY_BYTES_MAX, Batch, Count, Field, INPUT_BYTES_MAX, Input, Read, TEXT_CHARS_MAX,
};

/// Maximum size of a batch's counts and inputs. The rest of a frame is for the game's names, pins and messages.
const BATCH_BYTES_MAX: usize = BODY_BYTES_MAX - (6 << 10);
/// After this many attempts, an error's message is left for the next collection. Blocking could deadlock: a
/// forked child may inherit the lock from one of the game's threads.
const LOCK_ATTEMPTS_MAX: u32 = 1_000;

/// Thread-safe usage counters for one version.
pub struct Meter {
    image: Arc<Image<ImageBytes>>,
    layout: Layout,
    /// The number of triggers and timers.
    first_rule: usize,
    rules: Vec<String>,
    is_sampling: bool,
    /// One lane per concurrent evaluator, each with its counts as of the last collection.
    lanes: Mutex<Vec<(Arc<Lane>, Vec<u64>)>>,
    /// Error counts by trigger and timer, with an extra slot for unknown triggers.
    errors: Box<[AtomicU64]>,
    error: Mutex<Option<String>>,
    /// The offset of each table's entries in `drops`.
    first_entry: Box<[usize]>,
    drops: Box<[AtomicU64]>,
    /// `reads` and `read_errors` are indexed by [`Read`].
    reads: [AtomicU64; Read::ALL.len()],
    read_errors: [AtomicU64; Read::ALL.len()],
    calls: Calls,
    names: Names,
}

impl std::fmt::Debug for Meter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Meter").finish_non_exhaustive()
    }
}

/// Lays out consecutive ranges of these lengths from `first`. Returns their starts and the final end.
fn offsets(first: usize, lengths: impl Iterator<Item = usize>) -> (Box<[usize]>, usize) {
    let mut end = first;
    let starts = lengths.map(|length| {
        end += length;
        end - length
    });
    (starts.collect(), end)
}

impl Meter {
    pub(crate) fn new(
        image: Arc<Image<ImageBytes>>,
        fragments: &[FragmentMeta],
        is_sampling: bool,
    ) -> Meter {
        let first_rule = image.trigger_count() + image.timer_count();
        let (starts, counters_count) =
            offsets(first_rule, fragments.iter().map(|one| one.rules.len()));
        let tables = (0..=u16::MAX).map_while(|index| image.table(index));
        let (first_entry, entries_count) = offsets(0, tables.map(|table| table.entry_count));
        Meter {
            layout: Layout {
                first_timer: image.trigger_count(),
                first_rule: starts,
                counters_count,
            },
            first_rule,
            rules: fragments
                .iter()
                .flat_map(|one| &one.rules)
                .map(|one| one.name.clone())
                .collect(),
            is_sampling,
            lanes: Mutex::default(),
            errors: counters(first_rule + 1),
            error: Mutex::default(),
            first_entry,
            drops: counters(entries_count),
            reads: Default::default(),
            read_errors: Default::default(),
            calls: Calls::new(counters_count, image.table_count(), image.counter_count()),
            names: Names::new(&image),
            image,
        }
    }

    /// Creates a recorder for one evaluator, reusing the lane of a dropped recorder if possible.
    #[must_use]
    pub fn recorder(&self, scope: &Scope) -> Recorder {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        let free = lanes.iter().position(|(lane, _)| Arc::strong_count(lane) == 1);
        // The previous writer's stores precede the release of its reference.
        fence(Acquire);
        let index = free.unwrap_or_else(|| {
            let lane = Lane::new(
                self.layout.clone(),
                self.calls.clone(),
                self.first_rule,
                self.is_sampling,
            );
            lanes.push((Arc::new(lane), vec![0; self.layout.counters_count]));
            lanes.len() - 1
        });
        Recorder::new(Arc::clone(&lanes[index].0), scope)
    }

    /// Counts a drop.
    #[inline]
    pub fn dropped(&self, drop: &Drop<'_>) {
        let first = self.first_entry.get(usize::from(drop.table));
        if let Some(count) = first.and_then(|first| self.drops.get(first + usize::from(drop.entry)))
        {
            count.fetch_add(1, Relaxed);
        }
    }

    /// Notes the inputs that a successful roll without a trigger has omitted.
    #[inline]
    pub fn rolled(&self, table: u16, omitted: &InputSet) {
        self.calls.rolled_bare(table, omitted);
    }

    /// Notes a read by name.
    #[inline]
    pub fn mark(&self, item: Item<'_>) {
        self.names.mark(item);
    }

    /// Notes a client's read of a parameter or a data table, if the version has it.
    pub fn mark_named(&self, kind: Read, name: &str) {
        let item = match kind {
            Read::Param => names::find_param(&self.image, name),
            Read::Table => self.image.content().table(name).map(Item::Table),
            Read::File => None,
        };
        item.into_iter().for_each(|item| self.mark(item));
    }

    /// Notes a read that a client reports as a [use](text).
    pub(crate) fn mark_use(&self, name: &str) {
        names::find(&self.image, name).into_iter().for_each(|item| self.mark(item));
    }

    /// Returns the names that were read, in batches that each fit a frame.
    #[must_use]
    pub fn collect_names(&self, since: Since) -> Vec<Batch> {
        let mut batches = Batches { digest: self.image.bundle(), all: Vec::new(), free_bytes: 0 };
        for name in self.names.collect(&self.image, since) {
            batches.reserve(name.len()).counts.push(Count { kind: Count::USE, name, count: 1 });
        }
        batches.all
    }

    /// Drains the calls, as [uses](text).
    fn take_calls(&self) -> Vec<String> {
        let evaluations = self.calls.take_evaluations().map(|(slot, omissions)| {
            let subject = match slot.checked_sub(self.first_rule) {
                Some(rule) => format!("rule.{}", self.rules[rule]),
                None => format!("trigger.{}", self.trigger_name(slot)),
            };
            (subject, omissions)
        });
        let rolls = self.calls.take_rolls().filter_map(|(Roll { table, slot }, omissions)| {
            let on = slot.map(|slot| format!("{SEPARATOR}{ON}{}", self.trigger_name(slot)));
            let name = self.image.table(table)?.name;
            Some((format!("roll.{name}{}", on.unwrap_or_default()), omissions))
        });
        let counters = (0..self.image.counter_count() as u16).map(inputs::Input::Counter);
        let all = counters.chain([inputs::Input::Player, inputs::Input::Pity]);
        let mut calls = Vec::new();
        for (subject, Omissions { stated, has_unstated, is_ahead }) in evaluations.chain(rolls) {
            calls.extend(has_unstated.then(|| [&subject, UNSTATED].join(SEPARATOR)));
            let Some(omitted) = stated else { continue };
            let supplied = all.clone().filter(|input| !omitted.contains(*input)).collect();
            let mut words = vec![subject];
            words.extend(text::words_of(supplied, &self.image));
            words.extend(is_ahead.then(|| LATER_COUNTERS.to_owned()));
            calls.push(words.join(SEPARATOR));
        }
        calls
    }

    /// Counts an error. It never waits, and formats at most one message between two collections.
    #[cold]
    pub fn failed(&self, on: Option<On>, error: &dyn std::fmt::Display) {
        self.add_errors(on, 1, error);
    }

    pub(crate) fn add_errors(&self, on: Option<On>, count: u32, error: &dyn std::fmt::Display) {
        let is_known = |on: &On| self.on(self.layout.slot(*on)) == Some(*on);
        let slot = on.filter(is_known).map_or(self.first_rule, |on| self.layout.slot(on));
        self.keep_message(error);
        self.errors[slot].fetch_add(count.into(), Relaxed);
    }

    /// Counts a successful read.
    #[inline]
    pub fn read(&self, kind: Read) {
        self.reads[kind as usize].fetch_add(1, Relaxed);
    }

    /// Counts a failed read. It costs the same as [`Meter::failed`].
    #[cold]
    pub fn read_failed(&self, kind: Read, error: &dyn std::fmt::Display) {
        self.keep_message(error);
        self.read_errors[kind as usize].fetch_add(1, Relaxed);
    }

    /// Adds the reads that a client has counted itself.
    pub(crate) fn add_reads(&self, kind: Read, [succeeded, failed]: [u32; 2], message: &str) {
        if failed > 0 {
            self.keep_message(&message);
        }
        self.reads[kind as usize].fetch_add(succeeded.into(), Relaxed);
        self.read_errors[kind as usize].fetch_add(failed.into(), Relaxed);
    }

    fn keep_message(&self, error: &dyn std::fmt::Display) {
        if let Ok(mut first) = self.error.try_lock() {
            first.get_or_insert_with(|| error.to_string().chars().take(TEXT_CHARS_MAX).collect());
        }
    }

    /// Drains the counts and samples since the last call, in batches that each fit a frame.
    #[must_use]
    pub fn collect(&self) -> Vec<Batch> {
        let (mut deltas, mut sampled) = (vec![0; self.layout.counters_count], Vec::new());
        for (lane, before) in &mut *self.lanes.lock().unwrap_or_else(PoisonError::into_inner) {
            let mut evaluations = Vec::with_capacity(self.first_rule);
            for (slot, (count, before)) in lane.counts.iter().zip(before).enumerate() {
                let count = count.load(Relaxed);
                let delta = count.wrapping_sub(std::mem::replace(before, count));
                deltas[slot] += delta;
                evaluations.extend((slot < self.first_rule).then_some(delta));
            }
            sampled.extend(lane.drain(&evaluations));
        }
        let deltas = deltas.into_iter().enumerate().filter(|(_, count)| *count > 0);
        let evaluated = deltas.map(|(slot, count)| match slot.checked_sub(self.first_rule) {
            Some(rule) => (Count::FIRES, self.rules[rule].clone(), count),
            None => (Count::EVALUATIONS, self.trigger_name(slot), count),
        });
        let errors = take_nonzero(&self.errors)
            .map(|(slot, count)| (Count::ERRORS, self.trigger_name(slot), count));
        let drops =
            take_nonzero(&self.drops).map(|(at, count)| (Count::DROPS, self.item_name(at), count));
        let reads = [(Count::READS, &self.reads), (Count::READ_ERRORS, &self.read_errors)];
        let reads = reads.into_iter().flat_map(|(kind, counters)| {
            take_nonzero(counters)
                .map(move |(at, count)| (kind, Read::ALL[at].name().to_owned(), count))
        });
        let mut batches = Batches { digest: self.image.bundle(), all: Vec::new(), free_bytes: 0 };
        let calls = self.take_calls().into_iter().map(|call| (Count::USE, call, 1));
        for (kind, name, count) in errors.chain(reads).chain(evaluated).chain(drops).chain(calls) {
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            batches.reserve(name.len()).counts.push(Count { kind, name, count });
        }
        let inputs = sampled.iter().filter_map(|one| self.input(one)).map(|input| input.encode());
        for input in inputs.filter(|input| input.len() <= INPUT_BYTES_MAX) {
            batches.reserve(input.len()).inputs.push(input);
        }
        if let Some(first) = batches.all.first_mut() {
            let try_lock = |_| self.error.try_lock().inspect_err(|_| std::thread::yield_now()).ok();
            first.error =
                (0..LOCK_ATTEMPTS_MAX).find_map(try_lock).and_then(|mut error| error.take());
        }
        batches.all
    }

    fn on(&self, slot: usize) -> Option<On> {
        match slot.checked_sub(self.layout.first_timer) {
            None => Some(On::Trigger(slot as u16)),
            Some(timer) => (slot < self.first_rule).then_some(On::Timer(timer as u16)),
        }
    }

    fn trigger_name(&self, slot: usize) -> String {
        let name = self.on(slot).and_then(|on| match on {
            On::Trigger(index) => Some(self.image.trigger(index)?.name.to_owned()),
            On::Timer(index) => Some(format!("timer.{}", self.image.timer_name(index)?)),
        });
        name.unwrap_or_default()
    }

    /// `TABLE/ITEM` for an index into `drops`.
    fn item_name(&self, index: usize) -> String {
        let table = self.first_entry.partition_point(|first| *first <= index) - 1;
        let entry = self.image.entries(table as u16).nth(index - self.first_entry[table]);
        match (self.image.table(table as u16), entry.map(|entry| entry.entry.gives)) {
            (Some(table), Some(Gives::Item(item))) => format!("{}/{item}", table.name),
            _ => String::new(),
        }
    }

    fn input(&self, sampled: &Sample) -> Option<Input> {
        let (image, view) = (&*self.image, ContextView::new(&sampled.context, 0)?);
        let (zone, shard) = std::str::from_utf8(&sampled.scope).ok()?.split_once('\0')?;
        let mut fields = Vec::new();
        if let On::Trigger(trigger) = self.on(sampled.slot)? {
            for (slot, field) in image.fields(trigger).enumerate() {
                let (ty, raw) = (field.slot.ty, view.slot(slot));
                let text = || Value::from_raw(ty, raw, image).to_string();
                let value = match ty {
                    Type::Bool => Field::Bool(raw != 0),
                    Type::Int | Type::Instant => Field::Number(raw.to_string()),
                    Type::Decimal => Field::Number(text()),
                    Type::Duration | Type::Enum(_) | Type::Symbol => Field::Text(text()),
                };
                fields.push((field.name.to_owned(), value));
            }
        }
        let (first_counter, first_timer) = (fields.len(), fields.len() + image.counter_count());
        let counters = (0..image.counter_count()).filter_map(|index| {
            let count = u64::try_from(view.slot(first_counter + index)).ok().filter(|n| *n > 0)?;
            Some((image.counter_limit(index as u16)?.0.to_owned(), count))
        });
        let timers = (0..image.timer_count()).filter(|index| view.sets_timer(*index));
        let timers = timers.filter_map(|index| {
            Some((image.timer_name(index as u16)?.to_owned(), view.slot(first_timer + index) != 0))
        });
        Some(Input {
            trigger: self.trigger_name(sampled.slot),
            seed: view.seed(),
            player: view.player(),
            now_ms: view.now_ms(),
            zone: zone.to_owned(),
            shard: shard.to_owned(),
            counters: counters.collect(),
            timers: timers.collect(),
            fields,
        })
    }
}

/// Resets the counters that are not 0, and returns their indices and values.
fn take_nonzero(counters: &[AtomicU64]) -> impl Iterator<Item = (usize, u64)> {
    let nonzero = counters.iter().enumerate().filter(|(_, count)| count.load(Relaxed) > 0);
    nonzero.map(|(index, count)| (index, count.swap(0, Relaxed)))
}

struct Batches {
    digest: cairn_merkle::Digest,
    all: Vec<Batch>,
    /// Remaining capacity of the last batch.
    free_bytes: usize,
}

impl Batches {
    /// Returns a batch with capacity for a name or input of `length` bytes, starting a new one if needed.
    fn reserve(&mut self, length: usize) -> &mut Batch {
        // Adds the encoding overhead of the kind, length and count.
        let bytes = length + 10;
        if bytes > self.free_bytes {
            self.all.push(Batch { digest: self.digest, ..Batch::default() });
            self.free_bytes = BATCH_BYTES_MAX;
        }
        self.free_bytes -= bytes;
        let last = self.all.len() - 1;
        &mut self.all[last]
    }
}

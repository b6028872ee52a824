//! The counters and sampled inputs of one evaluator.
//!
//! A lane has one writer, so counting is a plain load and store, and inputs pass through a ring buffer without
//! a lock. An input that finds the ring full is not sampled. Each trigger has its own sampling rate, so a
//! frequent one does not crowd out a rare one.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::ir::On;
use cairn_bundle::layout::{NOW_AT, SET_AT, SET_TIMERS_MAX};
use cairn_bundle::limits::SCOPE_NAME_BYTES_MAX;
use cairn_bundle::scope::Scope;
use cairn_bundle::targeting::now_ms;

use super::calls::{Calls, Roll};

/// Words in the ring: 32 KiB, or a few hundred inputs of a typical trigger.
const RING_WORDS: usize = 4_096;
/// Once the ring holds this many words, each trigger gets one more input until the next collection.
const HIGH_WATER_WORDS: usize = RING_WORDS / 4 * 3;
/// Target number of samples per collection. Below twice this much traffic, every input is sampled.
const SAMPLE_TARGET: u64 = 64;
/// 2³² divided by the golden ratio, so that sampling does not alias with periodic inputs.
const PHASE_STEP: u32 = 0x9e37_79b9;
/// Maximum size of an encoded scope (zone, NUL, shard), padded to whole words.
const SCOPE_BYTES_MAX: usize = 2 * SCOPE_NAME_BYTES_MAX + 8;

/// The order of a version's counters: triggers, then timers, then rules.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) first_timer: usize,
    /// Index of each fragment's first rule counter.
    pub(super) first_rule: Box<[usize]>,
    pub(super) counters_count: usize,
}

impl Layout {
    #[inline]
    pub(super) fn slot(&self, on: On) -> usize {
        match on {
            On::Trigger(index) => usize::from(index),
            On::Timer(index) => self.first_timer + usize::from(index),
        }
    }
}

pub(super) struct Lane {
    layout: Layout,
    calls: Calls,
    pub(super) counts: Box<[AtomicU64]>,
    /// By trigger and timer. An input is sampled if the phase of its count is below this.
    thresholds: Box<[AtomicU64]>,
    /// Empty if sampling is off. An entry is a header word with the lengths, the context and the scope.
    ring: Box<[AtomicU64]>,
    written: AtomicUsize,
    read: AtomicUsize,
}

/// An entry of the ring.
pub(super) struct Sample {
    pub(super) slot: usize,
    /// A context, whose header marks the timers that the game set.
    pub(super) context: Vec<u8>,
    /// The zone, a zero byte and the shard.
    pub(super) scope: Vec<u8>,
}

pub(super) fn counters(count: usize) -> Box<[AtomicU64]> {
    (0..count).map(|_| AtomicU64::new(0)).collect()
}

impl Lane {
    pub(super) fn new(
        layout: Layout,
        calls: Calls,
        triggers_count: usize,
        is_sampling: bool,
    ) -> Lane {
        Lane {
            counts: counters(layout.counters_count),
            layout,
            calls,
            thresholds: (0..triggers_count)
                .map(|_| AtomicU64::new(u64::from(is_sampling) << 32))
                .collect(),
            ring: counters(if is_sampling { RING_WORDS } else { 0 }),
            written: AtomicUsize::new(0),
            read: AtomicUsize::new(0),
        }
    }

    /// Returns the counter's new value.
    #[inline(always)]
    fn increment(&self, slot: usize) -> u64 {
        let Some(counter) = self.counts.get(slot) else { return 0 };
        let count = counter.load(Relaxed).wrapping_add(1);
        counter.store(count, Relaxed);
        count
    }

    /// Empties the ring, and adapts the sampling rates to each trigger's `evaluations` since the last call. Only
    /// one thread at a time may call it.
    pub(super) fn drain(&self, evaluations: &[u64]) -> Vec<Sample> {
        if self.ring.is_empty() {
            return Vec::new();
        }
        let (mut at, end) = (self.read.load(Relaxed), self.written.load(Acquire));
        let word = |at: &mut usize| {
            let index = std::mem::replace(at, at.wrapping_add(1)) % RING_WORDS;
            self.ring[index].load(Relaxed)
        };
        let mut all = Vec::new();
        while at != end {
            let head = word(&mut at);
            let [slot, context, scope] = [0, 16, 40].map(|shift| (head >> shift) as usize);
            let mut bytes = |length: usize| -> Vec<u8> {
                let words: Vec<u64> = (0..length.div_ceil(8)).map(|_| word(&mut at)).collect();
                words.into_iter().flat_map(u64::to_le_bytes).take(length).collect()
            };
            let (context, scope) = (bytes(context & 0xff_ffff), bytes(scope));
            all.push(Sample { slot: slot & 0xffff, context, scope });
        }
        self.read.store(end, Release);
        let total: u64 = evaluations.iter().sum();
        let used = evaluations.iter().filter(|count| **count > 0).count() as u64;
        for (threshold, count) in self.thresholds.iter().zip(evaluations) {
            let one_in = (count * used.min(SAMPLE_TARGET)).min(total) / SAMPLE_TARGET;
            threshold.store((1 << 32) / one_in.max(1), Relaxed);
        }
        all
    }
}

/// The parts of a context that the report of a call needs.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) on: On,
    pub(crate) only_rule: Option<(u16, u16)>,
    pub(crate) omitted: &'a InputSet,
    /// Whether it supplies a counter that the version lacks.
    pub(crate) is_ahead: bool,
}

/// The exclusive writer of a lane, owned by one evaluator.
pub struct Recorder {
    lane: Arc<Lane>,
    scope: [u8; SCOPE_BYTES_MAX],
    scope_bytes: usize,
    notes_calls: bool,
}

impl Recorder {
    pub(super) fn new(lane: Arc<Lane>, scope: &Scope) -> Recorder {
        let mut recorder =
            Recorder { lane, scope: [0; SCOPE_BYTES_MAX], scope_bytes: 0, notes_calls: true };
        recorder.relocate(scope);
        recorder
    }

    /// Sets whether the inputs of the calls are reported, so that they can hold up a release.
    #[must_use]
    pub fn noting_calls(self, notes_calls: bool) -> Recorder {
        Recorder { notes_calls, ..self }
    }

    /// Notes the inputs that a successful evaluation has omitted.
    #[inline(always)]
    pub(crate) fn note_evaluation(&self, call: Call<'_>) {
        let Lane { layout, calls, .. } = &*self.lane;
        let slot = match call.only_rule {
            None => Some(layout.slot(call.on)),
            Some((fragment, rule)) => {
                layout.first_rule.get(usize::from(fragment)).map(|first| first + usize::from(rule))
            }
        };
        if let Some(slot) = slot.filter(|_| self.notes_calls) {
            calls.evaluated(slot, call.omitted, call.is_ahead);
        }
    }

    /// Notes the inputs that a successful direct roll has omitted.
    #[inline]
    pub(crate) fn note_roll(&self, table: u16, call: Call<'_>) {
        if self.notes_calls {
            let roll = Roll { table, slot: Some(self.lane.layout.slot(call.on)) };
            self.lane.calls.rolled(roll, call.omitted, call.is_ahead);
        }
    }

    /// As [`Recorder::note_roll`], without a trigger.
    pub(crate) fn note_bare_roll(&self, table: u16, omitted: &InputSet) {
        if self.notes_calls {
            self.lane.calls.rolled_bare(table, omitted);
        }
    }

    /// Sets the zone and shard of the following inputs.
    pub(crate) fn relocate(&mut self, scope: &Scope) {
        let [zone, shard] = [&scope.zone, &scope.shard].map(|name| name.as_deref().unwrap_or(""));
        let bytes = zone.bytes().chain([0]).chain(shard.bytes());
        self.scope_bytes = self.scope.iter_mut().zip(bytes).map(|(to, byte)| *to = byte).count();
    }

    /// Counts a successful evaluation. `set_timers` marks the timers that the game overrode.
    #[inline(always)]
    pub(crate) fn record_evaluation(
        &mut self,
        on: On,
        (bytes, set_timers, omitted): (&[u8], &[bool], &InputSet),
        fired: impl Iterator<Item = (u16, u16)>,
    ) {
        let lane = &*self.lane;
        let slot = lane.layout.slot(on);
        let phase = (lane.increment(slot) as u32).wrapping_mul(PHASE_STEP);
        for (fragment, rule) in fired {
            if let Some(first) = lane.layout.first_rule.get(usize::from(fragment)) {
                lane.increment(first + usize::from(rule));
            }
        }
        if lane.thresholds.get(slot).is_some_and(|below| u64::from(phase) < below.load(Relaxed)) {
            self.sample(slot, bytes, set_timers, omitted);
        }
    }

    #[cold]
    fn sample(&self, slot: usize, bytes: &[u8], set_timers: &[bool], omitted: &InputSet) {
        let lane = &*self.lane;
        let (words, _) = bytes.as_chunks::<8>();
        let scope = &self.scope.as_chunks::<8>().0[..self.scope_bytes.div_ceil(8)];
        let (start, length) = (lane.written.load(Relaxed), 1 + words.len() + scope.len());
        let filled = start.wrapping_sub(lane.read.load(Acquire)) + length;
        if filled > HIGH_WATER_WORDS {
            lane.thresholds[slot].store(0, Relaxed);
        }
        if filled > lane.ring.len() {
            return;
        }
        let put =
            |at: usize, word| lane.ring[start.wrapping_add(at) % RING_WORDS].store(word, Relaxed);
        put(0, slot as u64 | (bytes.len() as u64) << 16 | (self.scope_bytes as u64) << 40);
        for (at, word) in words.iter().chain(scope).enumerate() {
            put(1 + at, u64::from_le_bytes(*word));
        }
        for (at, set) in set_timers.chunks(64).take(SET_TIMERS_MAX / 64).enumerate() {
            let bits = set.iter().rev().fold(0, |bits, set| bits << 1 | u64::from(*set));
            put(1 + SET_AT as usize / 8 + at, bits);
        }
        // The evaluation reads the clock only for rules that need it, but a preview may have such rules.
        if omitted.contains(Input::Time) {
            put(1 + NOW_AT as usize / 8, now_ms().cast_unsigned());
        }
        lane.written.store(start.wrapping_add(length), Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_trigger_does_not_starve_rare_trigger() {
        let layout = Layout { first_timer: 2, first_rule: Box::default(), counters_count: 2 };
        let lane = Arc::new(Lane::new(layout, Calls::new(2, 0, 0), 2, true));
        let mut recorder = Recorder::new(Arc::clone(&lane), &Scope::default());
        // The first round is a burst; the others have adapted rates.
        for sampled_max in [RING_WORDS, 70, 70] {
            for trigger in std::iter::repeat_n(0, 50_000).chain([1]) {
                recorder.record_evaluation(
                    On::Trigger(trigger),
                    (&[0; 72], &[], &InputSet::NONE),
                    std::iter::empty(),
                );
            }
            let sampled = lane.drain(&[50_000, 1]);
            assert_eq!(sampled.iter().filter(|one| one.slot == 1).count(), 1);
            assert!((60..sampled_max).contains(&sampled.len()), "{}", sampled.len());
        }
    }
}

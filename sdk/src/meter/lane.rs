//! The counters and sampled inputs of one evaluator.
//!
//! A lane has one writer, so counting is a plain load and store, and inputs pass through a ring buffer without
//! a lock. An input that finds the ring full is not sampled.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize};

use cairn_bundle::ir::On;
use cairn_bundle::layout::{SET_AT, SET_TIMERS_MAX};
use cairn_bundle::limits::SCOPE_NAME_BYTES_MAX;
use cairn_bundle::scope::Scope;

/// Words in the ring: 32 KiB, or a few hundred inputs of a typical trigger.
const RING_WORDS: usize = 4_096;
/// The inputs to sample between two collections, once there is more traffic than twice that.
const SAMPLED: u64 = 64;
/// 2³² divided by the golden ratio. Its multiples fall evenly on any cycle of triggers.
const PHASE_STEP: u32 = 0x9e37_79b9;
/// A zone, a zero byte and a shard, in whole words.
const PLACE_BYTES_MAX: usize = 2 * SCOPE_NAME_BYTES_MAX + 8;

/// Where a version's counters are: first its triggers, then its timers, then its rules.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) first_timer: usize,
    /// For each fragment.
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
    pub(super) counts: Box<[AtomicU64]>,
    phase: AtomicU32,
    /// An input is sampled if the phase is below this.
    threshold: AtomicU64,
    /// Empty if sampling is off. An entry is a word of lengths, the context and the place.
    ring: Box<[AtomicU64]>,
    written: AtomicUsize,
    read: AtomicUsize,
}

/// An entry of the ring.
pub(super) struct Sampled {
    pub(super) slot: usize,
    /// A context, whose header marks the timers that the game set.
    pub(super) context: Vec<u8>,
    /// The zone, a zero byte and the shard.
    pub(super) place: Vec<u8>,
}

pub(super) fn counters(count: usize) -> Box<[AtomicU64]> {
    (0..count).map(|_| AtomicU64::new(0)).collect()
}

impl Lane {
    pub(super) fn new(layout: Layout, is_sampling: bool) -> Lane {
        Lane {
            counts: counters(layout.counters_count),
            layout,
            phase: AtomicU32::new(0),
            threshold: AtomicU64::new(u64::from(is_sampling) << 32),
            ring: counters(if is_sampling { RING_WORDS } else { 0 }),
            written: AtomicUsize::new(0),
            read: AtomicUsize::new(0),
        }
    }

    #[inline(always)]
    fn count(&self, slot: usize) {
        if let Some(count) = self.counts.get(slot) {
            count.store(count.load(Relaxed).wrapping_add(1), Relaxed);
        }
    }

    /// Empties the ring, and adapts the sampling rate to the `evaluations` since the last call. Only one
    /// thread at a time may call it.
    pub(super) fn drain(&self, evaluations: u64) -> Vec<Sampled> {
        if self.ring.is_empty() {
            return Vec::new();
        }
        self.threshold.store((1 << 32) / (evaluations / SAMPLED).max(1), Relaxed);
        let (mut at, end) = (self.read.load(Relaxed), self.written.load(Acquire));
        let word = |at: &mut usize| {
            let index = std::mem::replace(at, at.wrapping_add(1)) % RING_WORDS;
            self.ring[index].load(Relaxed)
        };
        let mut all = Vec::new();
        while at != end {
            let head = word(&mut at);
            let [slot, context, place] = [0, 16, 40].map(|shift| (head >> shift) as usize);
            let mut bytes = |length: usize| -> Vec<u8> {
                let words: Vec<u64> = (0..length.div_ceil(8)).map(|_| word(&mut at)).collect();
                words.into_iter().flat_map(u64::to_le_bytes).take(length).collect()
            };
            let (context, place) = (bytes(context & 0xff_ffff), bytes(place));
            all.push(Sampled { slot: slot & 0xffff, context, place });
        }
        self.read.store(end, Release);
        all
    }
}

/// The right to write to a lane, for one evaluator at a time.
pub struct Recorder {
    lane: Arc<Lane>,
    place: [u8; PLACE_BYTES_MAX],
    place_bytes: usize,
}

impl Recorder {
    pub(super) fn new(lane: Arc<Lane>, scope: &Scope) -> Recorder {
        let mut recorder = Recorder { lane, place: [0; PLACE_BYTES_MAX], place_bytes: 0 };
        recorder.relocate(scope);
        recorder
    }

    /// Sets the zone and shard of the following inputs.
    pub(crate) fn relocate(&mut self, scope: &Scope) {
        let [zone, shard] = [&scope.zone, &scope.shard].map(|name| name.as_deref().unwrap_or(""));
        let bytes = zone.bytes().chain([0]).chain(shard.bytes());
        self.place_bytes = self.place.iter_mut().zip(bytes).map(|(to, byte)| *to = byte).count();
    }

    /// Counts a successful evaluation of a context, in which the game set the timers that are marked.
    #[inline(always)]
    pub(crate) fn evaluated(
        &mut self,
        on: On,
        bytes: &[u8],
        set_timers: &[bool],
        fired: impl Iterator<Item = (u16, u16)>,
    ) {
        let lane = &*self.lane;
        let slot = lane.layout.slot(on);
        lane.count(slot);
        for (fragment, rule) in fired {
            if let Some(first) = lane.layout.first_rule.get(usize::from(fragment)) {
                lane.count(first + usize::from(rule));
            }
        }
        let phase = lane.phase.load(Relaxed).wrapping_add(PHASE_STEP);
        lane.phase.store(phase, Relaxed);
        if u64::from(phase) < lane.threshold.load(Relaxed) {
            self.sample(slot, bytes, set_timers);
        }
    }

    #[cold]
    fn sample(&self, slot: usize, bytes: &[u8], set_timers: &[bool]) {
        let lane = &*self.lane;
        let (words, _) = bytes.as_chunks::<8>();
        let place = &self.place.as_chunks::<8>().0[..self.place_bytes.div_ceil(8)];
        let (start, length) = (lane.written.load(Relaxed), 1 + words.len() + place.len());
        if start.wrapping_sub(lane.read.load(Acquire)) + length > lane.ring.len() {
            return;
        }
        let put =
            |at: usize, word| lane.ring[start.wrapping_add(at) % RING_WORDS].store(word, Relaxed);
        put(0, slot as u64 | (bytes.len() as u64) << 16 | (self.place_bytes as u64) << 40);
        for (at, word) in words.iter().chain(place).enumerate() {
            put(1 + at, u64::from_le_bytes(*word));
        }
        for (at, set) in set_timers.chunks(64).take(SET_TIMERS_MAX / 64).enumerate() {
            let bits = set.iter().rev().fold(0, |bits, set| bits << 1 | u64::from(*set));
            put(1 + SET_AT as usize / 8 + at, bits);
        }
        lane.written.store(start.wrapping_add(length), Release);
    }
}

//! A zero-copy view of an evaluation's result, read from the fragments' output memory.

use std::num::NonZeroU64;

use cairn_bundle::layout::LOOT_SLOTS;
use cairn_bundle::loot::{Drop, Roll};

use crate::instances::Instances;
use crate::unit::{Record, Shape};
use crate::{Pity, Result, Version};

/// The data of an [`crate::Outcome`], by index and without a copy. Valid until the evaluator's next
/// call. Rules are (fragment, rule) indices into [`Version::fragments`].
pub struct Decision<'a> {
    pub(crate) shapes: &'a [Shape],
    pub(crate) outputs: Outputs<'a>,
    pub(crate) run: &'a Run,
}

/// The location of the fragments' outputs.
#[derive(Clone, Copy)]
pub(crate) enum Outputs<'a> {
    InPlace(&'a Instances),
    /// Each at its [`Shape::span`].
    Copied(&'a [u8]),
}

/// The per-fragment results of one evaluation.
#[derive(Debug, Default)]
pub(crate) struct Run {
    pub(crate) seed: u64,
    /// Only the outputs of the fragments in this list are read.
    fired: Vec<Fired>,
    pub(crate) off: Vec<(u16, u16)>,
    pub(crate) faults: Vec<u16>,
}

/// One nonzero word of a fragment's fired-rule bit set.
#[derive(Clone, Debug)]
pub(crate) struct Fired {
    fragment: u16,
    /// The rule of the lowest bit.
    first: u16,
    bits: u64,
}

/// A fragment's output memory.
pub(crate) struct Output<'a> {
    seed: u64,
    shape: &'a Shape,
    slots: &'a [[u8; 8]],
}

/// One outcome of a rule that fired.
#[derive(Clone, Copy)]
pub struct Emission<'a> {
    output: &'a Output<'a>,
    record: &'a Record,
}

/// The loot of an outcome: see [`crate::LootRequest`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawLoot {
    pub(crate) table: u16,
    pub(crate) count: u32,
    pub(crate) rule_hash: u64,
    pub(crate) draw_base: u32,
}

impl Run {
    #[inline]
    pub(crate) fn begin(&mut self, seed: u64) {
        self.seed = seed;
        self.fired.clear();
        self.off.clear();
        self.faults.clear();
    }

    #[inline(always)]
    pub(crate) fn fired(&self) -> impl Iterator<Item = (u16, u16)> {
        self.fired.iter().cloned().flatten()
    }

    /// Returns the fragments in which a rule fired.
    pub(crate) fn fragments(&self) -> impl Iterator<Item = u16> {
        let words = self.fired.chunk_by(|word, next| word.fragment == next.fragment);
        words.map(|words| words[0].fragment)
    }

    /// Records which rules fired in a fragment's output.
    #[inline(always)]
    pub(crate) fn record(&mut self, fragment: u16, shape: &Shape, out: &[u8]) {
        for (at, (rules, word)) in shape.words.iter().zip(out.as_chunks().0).enumerate() {
            let bits = rules & u64::from_le_bytes(*word);
            if bits != 0 {
                self.fired.push(Fired { fragment, first: (at * 64) as u16, bits });
            }
        }
    }
}

/// Yields (fragment, rule) for each set bit.
impl Iterator for Fired {
    type Item = (u16, u16);

    #[inline(always)]
    fn next(&mut self) -> Option<(u16, u16)> {
        let lowest = NonZeroU64::new(self.bits)?.trailing_zeros();
        self.bits &= self.bits - 1;
        Some((self.fragment, self.first + lowest as u16))
    }
}

impl<'a> Decision<'a> {
    /// See [`Outcome::seed`](crate::Outcome::seed).
    #[must_use]
    #[inline]
    pub fn seed(&self) -> u64 {
        self.run.seed
    }

    /// The rules that fired, in order of fragments and rules.
    #[inline]
    pub fn fired(&self) -> impl Iterator<Item = (u16, u16)> {
        self.run.fired()
    }

    /// Passes each outcome of the fired rules to `take`, in the same order.
    ///
    /// # Errors
    /// The first error that `take` returns.
    #[inline(always)]
    pub fn emit<E>(
        &self,
        mut take: impl FnMut(Emission<'_>) -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        for (fired, output) in self.outputs() {
            for (_, rule) in fired {
                for emission in output.emissions(rule) {
                    take(emission)?;
                }
            }
        }
        Ok(())
    }

    /// The rules on this trigger or timer that a kill switch disables.
    #[must_use]
    #[inline]
    pub fn off(&self) -> &'a [(u16, u16)] {
        &self.run.off
    }

    /// Failed fragments whose rules all specify `on_fault = "skip"`.
    #[must_use]
    #[inline]
    pub fn faults(&self) -> &'a [u16] {
        &self.run.faults
    }

    /// Returns the fired rules, paired with their fragment's output.
    #[inline(always)]
    pub(crate) fn outputs(&self) -> impl Iterator<Item = (Fired, Output<'a>)> {
        let Decision { shapes, outputs, run } = *self;
        run.fired.iter().filter_map(move |fired| {
            let shape = shapes.get(usize::from(fired.fragment))?;
            let (slots, _) = match outputs {
                Outputs::InPlace(instances) => instances.output(fired.fragment),
                Outputs::Copied(bytes) => bytes.get(shape.span.clone())?,
            }
            .as_chunks();
            Some((fired.clone(), Output { seed: run.seed, shape, slots }))
        })
    }
}

impl Output<'_> {
    #[inline(always)]
    pub(crate) fn emissions(&self, rule: u16) -> impl Iterator<Item = Emission<'_>> {
        let records = self.shape.rules.get(usize::from(rule)).map_or(&[][..], Vec::as_slice);
        records.iter().map(|record| Emission { output: self, record })
    }

    /// Eligible entries of each table with conditions.
    #[inline]
    pub(crate) fn masks(&self) -> impl Iterator<Item = (u16, u64)> {
        let masks = self.slots.get(self.shape.words.len()..).unwrap_or_default();
        self.shape.masks.iter().copied().zip(masks.iter().map(|mask| u64::from_le_bytes(*mask)))
    }

    #[inline]
    fn mask(&self, table: u16) -> u64 {
        let slot = self.shape.mask_slots.get(usize::from(table));
        let mask = slot.and_then(|slot| self.slots.get(*slot as usize));
        mask.map_or(u64::MAX, |mask| u64::from_le_bytes(*mask))
    }
}

impl<'a> Emission<'a> {
    /// Indices into [`Version::fragments`]: fragment, rule, outcome.
    #[must_use]
    #[inline]
    pub fn place(self) -> (u16, u16, u8) {
        self.record.indices
    }

    /// The payload's raw values, each a little-endian `i64`.
    #[must_use]
    #[inline]
    pub fn payload(self) -> &'a [[u8; 8]] {
        let Record { slot, values, .. } = *self.record;
        self.output.slots.get(slot as usize..slot as usize + values as usize).unwrap_or_default()
    }

    /// Whether the outcome requests a loot roll.
    #[must_use]
    #[inline]
    pub fn has_loot(self) -> bool {
        self.record.loot.is_some()
    }

    #[inline(always)]
    pub(crate) fn loot(self) -> Option<RawLoot> {
        let rule_hash = self.record.loot?;
        let slots =
            self.output.slots.get(..self.record.slot as usize)?.last_chunk::<LOOT_SLOTS>()?;
        let [_rule, table, count, _mask, draw_base] = slots.map(i64::from_le_bytes);
        // The compiler never emits a negative count.
        let count = u32::try_from(count).unwrap_or(0);
        Some(RawLoot { table: table as u16, count, rule_hash, draw_base: draw_base as u32 })
    }

    /// Rolls the outcome's loot, if any, like [`Version::roll_request`], and passes each drop to the
    /// callback.
    ///
    /// # Errors
    /// As [`Version::roll_request`].
    #[inline(always)]
    pub fn roll<'v>(
        self,
        version: &'v Version,
        pity: &mut Pity,
        on_drop: impl FnMut(Drop<'v>),
    ) -> Result<()> {
        let Some(RawLoot { table, count, rule_hash, draw_base }) = self.loot() else {
            return Ok(());
        };
        let output = self.output;
        let (seed, masks) = (output.seed, &|table| output.mask(table));
        version.roll_each(&Roll { table, count, seed, rule_hash, draw_base, masks }, pity, on_drop)
    }
}

impl std::fmt::Debug for Decision<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decision").field("run", self.run).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Emission<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Emission").field("place", &self.place()).finish_non_exhaustive()
    }
}

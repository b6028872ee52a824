//! One fragment of an evaluator: its output layout and its kill switches.

use std::ops::Range;

use cairn_bundle::layout::OutShape;
use cairn_bundle::meta::FragmentMeta;

use crate::runner::{Failure, Runner, Sandbox};

pub(crate) struct FragmentKills {
    pub(crate) fragment: bool,
    /// Bit mask of the enabled rules, per word of the fired-rule bit set.
    pub(crate) allowed: Vec<u64>,
}

/// The layout of a fragment's output, in slots.
pub(crate) struct Shape {
    /// Mask of the valid bits in each word of the fired-rule bit set.
    pub(crate) words: Vec<u64>,
    /// The table of each mask.
    pub(crate) masks: Vec<u16>,
    /// The slot of each table's mask; past the output for a table without one.
    pub(crate) mask_slots: Vec<u32>,
    pub(crate) rules: Vec<Vec<Record>>,
    /// The output's bytes, when those of all fragments are laid end to end.
    pub(crate) span: Range<usize>,
}

/// One outcome in a fragment's output.
pub(crate) struct Record {
    pub(crate) indices: (u16, u16, u8),
    /// The first payload slot, and the number of payload values.
    pub(crate) slot: u32,
    pub(crate) values: u32,
    /// The hash of the rule's name, if loot slots precede the payload.
    pub(crate) loot: Option<u64>,
}

impl Shape {
    pub(crate) fn new(fragment: u16, meta: &FragmentMeta, out: &OutShape, offset: usize) -> Shape {
        let mut records = out.records.iter();
        let rules = meta.rules.iter().map(|rule| {
            let own = rule.outcomes.iter().zip(&mut records).map(|(outcome, record)| Record {
                indices: (fragment, record.rule, record.outcome),
                slot: record.payload_slot() as u32,
                values: outcome.payload.len() as u32,
                loot: record.loot.then_some(rule.hash),
            });
            own.collect()
        });
        let tables = meta.masks.iter().max().map_or(0, |last| usize::from(*last) + 1);
        let mut mask_slots = vec![u32::MAX; tables];
        for (at, table) in meta.masks.iter().enumerate().rev() {
            mask_slots[usize::from(*table)] = out.mask_slot(at) as u32;
        }
        let words = meta.rules.chunks(64).map(|rules| u64::MAX >> (64 - rules.len())).collect();
        let span = offset..offset + out.bytes();
        Shape { words, masks: meta.masks.clone(), mask_slots, rules: rules.collect(), span }
    }
}

impl FragmentKills {
    pub(crate) fn none(words: usize) -> FragmentKills {
        FragmentKills { fragment: false, allowed: vec![u64::MAX; words] }
    }

    /// Whether a rule is disabled, directly or through its fragment.
    pub(crate) fn is_disabled(&self, at: usize) -> bool {
        let allowed = self.allowed.get(at / 64).is_none_or(|word| word >> (at % 64) & 1 == 1);
        self.fragment || !allowed
    }

    /// Evaluates a fragment and clears the bits of disabled rules.
    #[cold]
    fn eval<'a>(
        &self,
        sandbox: &'a mut Sandbox,
        runner: &'a mut Runner,
        context: &[u8],
    ) -> Result<&'a [u8], Failure> {
        if self.fragment {
            return Ok(&[]);
        }
        let out = sandbox.eval(runner, context)?;
        for (word, allowed) in out.as_chunks_mut::<8>().0.iter_mut().zip(&self.allowed) {
            for (byte, allowed) in word.iter_mut().zip(allowed.to_le_bytes()) {
                *byte &= allowed;
            }
        }
        Ok(out)
    }
}

/// Evaluates a fragment, applying any kill switches.
#[inline(always)]
pub(crate) fn eval_fragment<'a>(
    sandbox: &'a mut Sandbox,
    runner: &'a mut Runner,
    kills: Option<&FragmentKills>,
    context: &[u8],
) -> Result<&'a [u8], Failure> {
    match kills {
        None => sandbox.eval(runner, context).map(|out| &*out),
        Some(kills) => kills.eval(sandbox, runner, context),
    }
}

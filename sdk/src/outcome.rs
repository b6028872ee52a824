//! What an evaluation decided.

use cairn_bundle::ir::Audience;
use cairn_bundle::layout::{LOOT_SLOTS, OutShape, Record};
use cairn_bundle::meta::FragmentMeta;
use cairn_bundle::value::Value;

use crate::Version;

/// The rules that fired and what they emit. Made once and filled again and again; after the first
/// few evaluations it allocates nothing more.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    seed: u64,
    fired: Vec<(u16, u16)>,
    records: Vec<RecordRef>,
    values: Vec<i64>,
    masks: Vec<(u16, u64)>,
    faults: Vec<u16>,
    off: Vec<(u16, u16)>,
}

#[derive(Clone, Copy, Debug)]
struct RecordRef {
    place: (u16, u16, u8),
    has_loot: bool,
    table: u16,
    count: u32,
    draw_base: u32,
    /// Of the rule's name.
    hash: u64,
    /// First payload value and their number.
    payload: (u32, u32),
    /// First mask of the fragment and their number.
    masks: (u32, u32),
}

/// One outcome of a rule that fired, by index alone.
#[derive(Clone, Copy, Debug)]
pub struct EmittedRaw<'a> {
    /// Where it stands in [`Version::fragments`]: fragment, rule, outcome.
    pub place: (u16, u16, u8),
    /// The payload's values in their representation.
    pub payload: &'a [i64],
    /// Loot to be rolled with [`Version::roll_request`].
    pub loot: Option<LootRequest<'a>>,
}

/// Where a fragment's output has what, by rule.
#[derive(Debug)]
pub(crate) struct Shape {
    /// Words of the bit set of fired rules.
    pub(crate) words: usize,
    /// The table of each mask.
    masks: Vec<u16>,
    rules: Vec<RuleShape>,
}

#[derive(Debug)]
struct RuleShape {
    hash: u64,
    /// With the number of their values.
    records: Vec<(Record, u32)>,
}

impl Shape {
    pub(crate) fn new(meta: &FragmentMeta, out: &OutShape) -> Shape {
        let mut records = out.records.iter().copied();
        let rules = meta.rules.iter().map(|rule| {
            let own = rule.outcomes.iter().zip(&mut records);
            let own = own.map(|(outcome, record)| (record, outcome.payload.len() as u32));
            RuleShape { hash: rule.hash, records: own.collect() }
        });
        Shape { words: out.words, masks: meta.masks.clone(), rules: rules.collect() }
    }
}

/// One outcome of a rule that fired.
#[derive(Clone, Debug)]
pub struct Emitted<'a> {
    /// Where it stands in [`Version::fragments`]: fragment, rule, outcome.
    pub place: (u16, u16, u8),
    /// Name of the rule.
    pub rule: &'a str,
    /// Label of the outcome.
    pub name: &'a str,
    /// Who gets it.
    pub audience: Audience,
    /// Loot to be rolled with [`Version::roll_request`].
    pub loot: Option<LootRequest<'a>>,
    names: &'a [cairn_bundle::meta::PayloadMeta],
    values: &'a [i64],
    version: &'a Version,
}

/// Loot that a rule asks the host to roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LootRequest<'a> {
    /// Index of the table.
    pub table: u16,
    /// How often.
    pub count: u32,
    /// Seed of the evaluation.
    pub seed: u64,
    /// Hash of the rule's name.
    pub rule_hash: u64,
    /// First draw number.
    pub draw_base: u32,
    /// Eligible entries of each table with conditions.
    pub masks: &'a [(u16, u64)],
}

impl<'a> Emitted<'a> {
    /// The payload, in declared order.
    pub fn payload(&self) -> impl Iterator<Item = (&'a str, Value)> {
        let image = self.version.image();
        self.names
            .iter()
            .zip(self.values)
            .map(move |(meta, raw)| (meta.name.as_str(), Value::from_raw(meta.ty, *raw, image)))
    }

    /// The payload's values in their representation.
    #[must_use]
    #[inline]
    pub fn raw(&self) -> &'a [i64] {
        self.values
    }
}

impl Outcome {
    /// Nothing decided yet.
    #[must_use]
    pub fn new() -> Outcome {
        Outcome::default()
    }

    #[inline]
    pub(crate) fn clear(&mut self, seed: u64) {
        self.seed = seed;
        self.fired.clear();
        self.records.clear();
        self.values.clear();
        self.masks.clear();
        self.faults.clear();
        self.off.clear();
    }

    pub(crate) fn fault(&mut self, fragment: u16) {
        self.faults.push(fragment);
    }

    pub(crate) fn switched_off(&mut self, fragment: u16, rule: u16) {
        self.off.push((fragment, rule));
    }

    /// Takes over the records of one fragment's output whose rules fired. Costs nothing for the others.
    #[inline]
    pub(crate) fn take(&mut self, fragment: u16, shape: &Shape, out: &[u8]) {
        let (slots, _) = out.as_chunks();
        let (words, rest) = slots.split_at_checked(shape.words).unwrap_or_default();
        if words.iter().all(|word| *word == [0; 8]) {
            return;
        }
        let masks = (self.masks.len() as u32, shape.masks.len() as u32);
        let eligible = rest.iter().map(|mask| u64::from_le_bytes(*mask));
        self.masks.extend(shape.masks.iter().copied().zip(eligible));
        for (word, bits) in words.iter().enumerate() {
            let mut bits = u64::from_le_bytes(*bits);
            while bits != 0 {
                let index = word * 64 + bits.trailing_zeros() as usize;
                bits &= bits - 1;
                let Some(rule) = shape.rules.get(index) else { break };
                self.fired.push((fragment, index as u16));
                for (record, values) in &rule.records {
                    let own = slots.get(record.slot as usize..).unwrap_or_default();
                    let (loot, own) = match own.split_first_chunk().filter(|_| record.loot) {
                        Some((loot, rest)) => (loot.map(i64::from_le_bytes), rest),
                        None => ([0; LOOT_SLOTS], own),
                    };
                    let [_rule, table, count, _mask, draw_base] = loot;
                    self.records.push(RecordRef {
                        place: (fragment, record.rule, record.outcome),
                        has_loot: record.loot,
                        table: table as u16,
                        // A negative count cannot come out of the compiler.
                        count: u32::try_from(count).unwrap_or(0),
                        draw_base: draw_base as u32,
                        hash: rule.hash,
                        payload: (self.values.len() as u32, *values),
                        masks,
                    });
                    for value in own.iter().take(*values as usize) {
                        self.values.push(i64::from_le_bytes(*value));
                    }
                }
            }
        }
    }

    /// Names of the rules that fired, in order of fragments and rules.
    pub fn fired<'a>(&'a self, version: &'a Version) -> impl Iterator<Item = &'a str> {
        names(&self.fired, version)
    }

    /// Names of the rules on this trigger or timer that are switched off: they did not fire, whatever
    /// their conditions say.
    pub fn off<'a>(&'a self, version: &'a Version) -> impl Iterator<Item = &'a str> {
        names(&self.off, version)
    }

    /// (fragment, rule) of the rules that fired.
    #[must_use]
    #[inline]
    pub fn fired_raw(&self) -> &[(u16, u16)] {
        &self.fired
    }

    /// (fragment, rule) of those that are switched off.
    #[must_use]
    #[inline]
    pub fn off_raw(&self) -> &[(u16, u16)] {
        &self.off
    }

    /// Fragments that failed and whose rules all say `on_fault = "skip"`.
    #[must_use]
    pub fn faults(&self) -> &[u16] {
        &self.faults
    }

    /// What the rules that fired emit.
    #[inline]
    pub fn emitted<'a>(&'a self, version: &'a Version) -> impl Iterator<Item = Emitted<'a>> {
        self.emitted_raw().filter_map(move |EmittedRaw { place, payload, loot }| {
            let meta = version.fragments().get(usize::from(place.0))?;
            let rule = meta.rules.get(usize::from(place.1))?;
            let outcome = rule.outcomes.get(usize::from(place.2))?;
            Some(Emitted {
                place,
                rule: &rule.name,
                name: &outcome.name,
                audience: outcome.audience,
                loot,
                names: &outcome.payload,
                values: payload,
                version,
            })
        })
    }

    /// The same without names, of which none is looked up.
    #[inline]
    pub fn emitted_raw(&self) -> impl ExactSizeIterator<Item = EmittedRaw<'_>> {
        self.records.iter().map(|record| EmittedRaw {
            place: record.place,
            payload: run(&self.values, record.payload),
            loot: record.has_loot.then(|| LootRequest {
                table: record.table,
                count: record.count,
                seed: self.seed,
                rule_hash: record.hash,
                draw_base: record.draw_base,
                masks: run(&self.masks, record.masks),
            }),
        })
    }
}

fn names<'a>(rules: &'a [(u16, u16)], version: &'a Version) -> impl Iterator<Item = &'a str> {
    rules.iter().filter_map(|(fragment, rule)| {
        let meta = version.fragments().get(usize::from(*fragment))?;
        meta.rules.get(usize::from(*rule)).map(|rule| rule.name.as_str())
    })
}

#[inline]
fn run<T>(all: &[T], (first, count): (u32, u32)) -> &[T] {
    all.get(first as usize..(first + count) as usize).unwrap_or(&[])
}

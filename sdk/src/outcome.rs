//! The result of an evaluation.

use cairn_bundle::ir::Audience;
use cairn_bundle::value::Value;

use crate::decision::RawLoot;
use crate::{Decision, Version};

/// The rules that fired and the outcomes they emit. Create it once and reuse it; it stops
/// allocating after the first few evaluations.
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
    indices: (u16, u16, u8),
    loot: Option<RawLoot>,
    /// Offset and length in `values`.
    payload: (u32, u32),
    /// Offset and length of the fragment's masks in `masks`.
    masks: (u32, u32),
}

/// One outcome of a rule that fired, by index alone.
#[derive(Clone, Copy, Debug)]
pub struct EmittedRaw<'a> {
    /// Indices into [`Version::fragments`]: fragment, rule, outcome.
    pub place: (u16, u16, u8),
    /// The payload's raw values.
    pub payload: &'a [i64],
    /// Loot to be rolled with [`Version::roll_request`].
    pub loot: Option<LootRequest<'a>>,
}

/// One outcome of a rule that fired.
#[derive(Clone, Debug)]
pub struct Emitted<'a> {
    /// Indices into [`Version::fragments`]: fragment, rule, outcome.
    pub place: (u16, u16, u8),
    /// Name of the rule.
    pub rule: &'a str,
    /// Label of the outcome.
    pub name: &'a str,
    /// The recipients.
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
    /// Number of rolls.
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

    /// The payload's raw values.
    #[must_use]
    #[inline]
    pub fn raw(&self) -> &'a [i64] {
        self.values
    }
}

impl Outcome {
    /// Creates an empty result.
    #[must_use]
    pub fn new() -> Outcome {
        Outcome::default()
    }

    /// The seed of the evaluation's draws: the context's, or else a fresh one. Store it to replay the decision.
    #[must_use]
    #[inline]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.fired.clear();
        self.records.clear();
        self.values.clear();
        self.masks.clear();
        self.faults.clear();
        self.off.clear();
    }

    /// Copies a decision. Costs nothing for rules that did not fire.
    #[inline(always)]
    pub(crate) fn copy_from(&mut self, decision: &Decision<'_>) {
        self.seed = decision.run.seed;
        if !decision.faults().is_empty() || !decision.off().is_empty() {
            self.faults.extend_from_slice(decision.faults());
            self.off.extend_from_slice(decision.off());
        }
        for (fired, output) in decision.outputs() {
            let first = self.masks.len();
            output.masks().for_each(|mask| self.masks.push(mask));
            let masks = (first as u32, (self.masks.len() - first) as u32);
            for rule in fired {
                self.fired.push(rule);
                for emission in output.emissions(rule.1) {
                    self.records.push(RecordRef {
                        indices: emission.place(),
                        loot: emission.loot(),
                        payload: (self.values.len() as u32, emission.payload().len() as u32),
                        masks,
                    });
                    for value in emission.payload() {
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

    /// Names of the disabled rules on this trigger or timer. They did not fire, regardless of their
    /// conditions.
    pub fn off<'a>(&'a self, version: &'a Version) -> impl Iterator<Item = &'a str> {
        names(&self.off, version)
    }

    /// (fragment, rule) of the rules that fired.
    #[must_use]
    #[inline]
    pub fn fired_raw(&self) -> &[(u16, u16)] {
        &self.fired
    }

    /// (fragment, rule) of the disabled rules.
    #[must_use]
    #[inline]
    pub fn off_raw(&self) -> &[(u16, u16)] {
        &self.off
    }

    /// Failed fragments whose rules all specify `on_fault = "skip"`.
    #[must_use]
    pub fn faults(&self) -> &[u16] {
        &self.faults
    }

    /// The outcomes emitted by the rules that fired.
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

    /// The emitted outcomes by index, without name lookups.
    #[inline]
    pub fn emitted_raw(&self) -> impl ExactSizeIterator<Item = EmittedRaw<'_>> {
        self.records.iter().map(|record| EmittedRaw {
            place: record.indices,
            payload: slice(&self.values, record.payload),
            loot: record.loot.map(|RawLoot { table, count, rule_hash, draw_base }| LootRequest {
                table,
                count,
                seed: self.seed,
                rule_hash,
                draw_base,
                masks: slice(&self.masks, record.masks),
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
fn slice<T>(all: &[T], (first, count): (u32, u32)) -> &[T] {
    all.get(first as usize..(first + count) as usize).unwrap_or(&[])
}

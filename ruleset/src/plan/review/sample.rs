//! Runs one compiled version on generated inputs, to say what a rule does that has no words.

use std::collections::{BTreeMap, BTreeSet};

use crate::ir::Type;
use crate::layout::OutShape;
use crate::plan::Version;
use crate::plan::compiled::{self, Budget, has_fired};
use crate::plan::loot::percent;
use crate::plan::space::{Input, Role, Side, Space};
use crate::plan::symbolic::Place;
use crate::rng;
use crate::value::Value;

/// The most inputs for one fragment.
const INPUTS_MAX: u64 = 10_000;
/// Inputs with a wider range take their limits and the code's constants, instead of any value.
const UNIFORM_COUNT_MAX: u64 = 100_000_000;
/// Maximum number of names that are listed for one value.
const NAMES_MAX: usize = 6;

/// What a rule or a loot condition did.
#[derive(Default)]
pub(super) struct Sample {
    inputs: u32,
    fired: u32,
    /// By label, on the inputs on which it fired.
    values: BTreeMap<String, Spread>,
}

enum Spread {
    Numbers { min: i64, max: i64, sum: i128, texts: [String; 3] },
    Names(BTreeSet<String>),
}

impl Sample {
    pub(super) fn rate(&self) -> String {
        format!("{} of {} generated inputs", percent(self.fired, self.inputs.into()), self.inputs)
    }

    /// Describes a value, unless the rule never fired.
    pub(super) fn value(&self, label: &str) -> Option<String> {
        Some(match self.values.get(label)? {
            Spread::Numbers { min, max, texts: [only, ..], .. } if min == max => only.clone(),
            Spread::Numbers { texts: [min, max, mean], .. } => {
                format!("{min} to {max}, {mean} on average")
            }
            Spread::Names(names) => {
                let shown = Vec::from_iter(names.iter().take(NAMES_MAX).map(String::as_str));
                let more = if names.len() > NAMES_MAX { " or others" } else { "" };
                format!("{}{more}", shown.join(" or "))
            }
        })
    }
}

/// Samples the `places` of a fragment. Equal `constants` give two versions the same inputs.
pub(super) fn run(
    version: &mut Version<'_>,
    (fragment, places): (usize, &[Place]),
    (constants, at_ms): (&BTreeSet<i64>, i64),
    budget: &mut Budget,
) -> Result<Vec<Sample>, String> {
    let contents = version.contents;
    let code = contents.fragments.get(fragment).ok_or("there is no such fragment")?;
    let (own, shape) = ((contents, Some(code.meta.on)), OutShape::of(&code.meta));
    let space = Space::new(own, own, constants, at_ms);
    let salts = Vec::from_iter(space.inputs.iter().map(|input| rng::name_hash(&input.name)));
    let slots_of = |place: &Place| match *place {
        Place::Rule(rule) => compiled::value_slots(&code.meta, &shape, rule),
        Place::Entry { .. } => Vec::new(),
    };
    let values: Vec<_> = places.iter().map(slots_of).collect();
    let mut samples = Vec::from_iter(places.iter().map(|_| Sample::default()));
    let mut context = Vec::new();
    for round in 0..budget.spend(INPUTS_MAX, code.wasm.len())? {
        let inputs = space.inputs.iter().zip(&salts);
        let point = Vec::from_iter(inputs.map(|(one, salt)| draw(one, rng::draw(round, *salt, 0))));
        space.write(&point, Side::New, &mut context);
        let slots = version.machine.run(fragment, &context)?;
        for ((place, sample), values) in places.iter().zip(&mut samples).zip(&values) {
            sample.inputs += 1;
            if !has_fired(&slots, place.bit(&shape)) {
                continue;
            }
            sample.fired += 1;
            for (label, slot, ty) in values {
                let raw = slots.get(*slot).copied().unwrap_or(0);
                let spread = sample.values.entry(label.clone()).or_insert_with(|| match ty {
                    Type::Bool | Type::Enum(_) | Type::Symbol => Spread::Names(BTreeSet::new()),
                    _ => Spread::Numbers { min: raw, max: raw, sum: 0, texts: Default::default() },
                });
                match spread {
                    Spread::Numbers { min, max, sum, .. } => {
                        (*min, *max, *sum) = (raw.min(*min), raw.max(*max), *sum + i128::from(raw));
                    }
                    Spread::Names(names) => {
                        names.insert(Value::from_raw(*ty, raw, contents).to_string());
                    }
                }
            }
        }
    }
    for (sample, values) in samples.iter_mut().zip(&values) {
        for (label, _, ty) in values {
            if let Some(Spread::Numbers { min, max, sum, texts }) = sample.values.get_mut(label) {
                let count = i128::from(sample.fired);
                let mean = i64::try_from((*sum + count / 2).div_euclid(count)).unwrap_or(*max);
                *texts =
                    [*min, *max, mean].map(|raw| Value::from_raw(*ty, raw, contents).to_string());
            }
        }
    }
    Ok(samples)
}

fn draw(input: &Input, bits: u64) -> i64 {
    let width = input.max.abs_diff(input.min);
    match input.role {
        Role::Seed | Role::Player => bits as i64,
        Role::Field if width < UNIFORM_COUNT_MAX => input.min + rng::scale(bits, width + 1) as i64,
        _ => {
            let at = rng::scale(bits, input.candidates.len() as u64) as usize;
            input.candidates.get(at).copied().unwrap_or(input.min)
        }
    }
}

//! Runs one compiled version on generated inputs, to say how often a rule fires that has no words.

use std::collections::BTreeSet;

use crate::layout::OutShape;
use crate::plan::Version;
use crate::plan::compiled::{Budget, has_fired};
use crate::plan::loot::percent;
use crate::plan::space::{Input, Role, Side, Space};
use crate::plan::symbolic::Place;
use crate::rng;

/// The most inputs for one fragment.
const INPUTS_MAX: u64 = 10_000;
/// Inputs with a wider range take their limits and the code's constants, instead of any value.
const UNIFORM_COUNT_MAX: u64 = 100_000_000;

/// What a rule or a loot condition did.
#[derive(Default)]
pub(super) struct Sample {
    inputs: u32,
    fired: u32,
}

impl Sample {
    pub(super) fn rate(&self) -> String {
        format!("{} of {} generated inputs", percent(self.fired, self.inputs.into()), self.inputs)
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
    let mut samples = Vec::from_iter(places.iter().map(|_| Sample::default()));
    let mut context = Vec::new();
    for round in 0..budget.spend(INPUTS_MAX, code.wasm.len())? {
        let inputs = space.inputs.iter().zip(&salts);
        let point = Vec::from_iter(inputs.map(|(one, salt)| draw(one, rng::draw(round, *salt, 0))));
        space.write(&point, Side::New, &mut context);
        let slots = version.machine.run(fragment, &context)?;
        for (place, sample) in places.iter().zip(&mut samples) {
            sample.inputs += 1;
            sample.fired += u32::from(has_fired(&slots, place.bit(&shape)));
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

//! Have the canaries seen the evaluations that `--min-evaluations` asks for?
//!
//! **Reads** the step's successful evaluations, on canaries that have not failed.
//!
//! **Holds** until there are enough; the bake time runs meanwhile. Without the flag, a step passes without players.
//! **Never fails** the step.

use crate::rollout::facts::{Inputs, StepFacts};
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    let Inputs { rollout, view, .. } = facts.inputs;
    let seen = facts.evaluations.unwrap_or(0);
    let min = rollout.limits.evaluations_min.map_or(0, u64::from);
    if seen >= min || view.defects.pass_without_traffic.is_on() {
        return Verdict::pass("");
    }
    Verdict::hold(Wait::Evidence, format!("waiting for traffic: {seen} of {min} evaluations"))
}

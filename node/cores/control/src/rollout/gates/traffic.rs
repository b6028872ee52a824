//! Have the canaries seen the traffic that `--min-evaluations` and `--min-requests` ask for?
//!
//! **Reads** the step's successful evaluations and answered requests, on canaries that have not failed.
//!
//! **Holds** until there are enough; the bake time runs meanwhile. Without these flags, a step passes without players,
//! and also if the load balancer has dropped its canaries. **Never fails** the step.

use crate::rollout::facts::StepFacts;
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    if facts.inputs.view.defects.pass_without_traffic.is_on() {
        return Verdict::pass("");
    }
    Verdict::combine(&[evaluations(facts), requests(facts)])
}

fn evaluations(facts: &StepFacts<'_>) -> Verdict {
    let seen = facts.evaluations.unwrap_or(0);
    let min = facts.inputs.rollout.limits.evaluations_min.map_or(0, u64::from);
    if seen >= min {
        return Verdict::pass("");
    }
    let hint = match facts.roster.requests.answered() >= min {
        true => {
            ", although the canaries have answered that many requests: reads of flags count only for --min-requests"
        }
        false => "",
    };
    Verdict::hold(Wait::Evidence, format!("waiting for traffic: {seen} of {min} evaluations{hint}"))
}

fn requests(facts: &StepFacts<'_>) -> Verdict {
    let seen = facts.roster.requests.answered();
    let min = facts.inputs.rollout.limits.requests_min.map_or(0, u64::from);
    if seen >= min {
        return Verdict::pass("");
    }
    Verdict::hold(Wait::Evidence, format!("waiting for traffic: {seen} of {min} requests"))
}

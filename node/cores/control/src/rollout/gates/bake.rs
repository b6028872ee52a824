//! Have canaries served the version for the bake time?
//!
//! **Reads** the step's [clock](crate::rollout::facts::clock). It starts once all canaries are active, and runs while
//! one has a server up, none is silent, and no metric gate or failed request holds the step. The time of successive
//! canaries adds up. It starts again if a canary's agent crashes, if a pod leaves with a server that ended before it
//! had baked and that is not normal, or if a lost sidecar is excused.
//!
//! **Holds** until the time is reached. **Never fails** the step.

use crate::rollout::facts::StepFacts;
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    let reason = match &facts.step.restart_cause {
        Some(cause) => format!("the bake time restarted after {cause}"),
        None => String::new(),
    };
    if facts.step.is_baked(facts.inputs.rollout) {
        Verdict::pass(reason)
    } else {
        Verdict::hold(Wait::Evidence, reason)
    }
}

//! Have canaries served the version for the bake time?
//!
//! **Reads** the step's [clock](crate::rollout::facts::clock). It starts once all canaries are active, and runs while
//! one has a server up, none is silent, and no metric gate or failed request holds the step. The time of successive
//! canaries adds up. A hung server is not up. The time starts again if a canary's agent crashes, if a pod leaves after
//! an unusual ending of a server that had not baked, if a sidecar is left out because it was lost in a partition, or if
//! a canary that was excused for its disk becomes active.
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

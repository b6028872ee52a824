//! Has one long-lived server stayed up for a whole bake time? A server that is scaled in takes with it a crash that
//! would have come a little later, so the time of successive ones must not add up.
//!
//! **Reads** the servers' uptimes by program. A program is long-lived, for the rest of the rollout, once most of its
//! servers on the baseline have been up for the bake time, unless it is declared as a match. That is forgotten if more
//! of its runs end on the canaries than they have servers.
//!
//! **Holds** after the bake time, while a canary runs such a program and none of those servers has lasted that long.
//! One is enough for the whole rollout. So after a rolling update, the new servers need a whole bake time, in which
//! a late crash shows. A worker that is recycled, which means replaced cleanly three times beside one agent, adds
//! up the time of its ended runs. The gate on [matches](super::matches) holds the step if its exits are unlike the baseline's.
//!
//! **Never fails** the step.

use crate::rollout::facts::StepFacts;
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    if is_waiting(facts) {
        Verdict::hold(Wait::Evidence, "waiting for one server to stay up for the whole bake time")
    } else {
        Verdict::pass("")
    }
}

/// Returns whether the bake time is over, but was spread over several long-lived servers.
pub(crate) fn is_waiting(facts: &StepFacts<'_>) -> bool {
    facts.step.is_baked(facts.inputs.rollout) && facts.roster.uptime.is_waiting()
}

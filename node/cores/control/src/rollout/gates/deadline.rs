//! Has a held step run out of time?
//!
//! **Reads** the verdict of the other gates, the time in which the step neither baked nor was paused, and the time for
//! which a server has been broken.
//!
//! **Acts** only with `--on-stall rollback`. Without it, the step stays held, and is reported as stalled.
//!
//! **Quarantines** if, for the last half of the deadline, a server was hung, failed its probe, or stayed down after
//! an exit with an error status. A service that hangs on the baseline too does not count.
//!
//! **Withdraws** after any other hold: too little traffic, too few matches, or a server that has vanished by a signal or
//! an exit with 0, as it does in a scale-in.

use std::time::Duration;

use cairn_types::duration::format_exact;

use crate::rollout::facts::clock::deadline;
use crate::rollout::facts::participant::{Stage, at_stage};
use crate::rollout::facts::{Inputs, StepFacts};
use crate::rollout::verdict::{Ending, Outcome, Verdict};

pub(super) fn enforce(facts: &StepFacts<'_>, verdict: Verdict) -> Verdict {
    let Inputs { rollout, view, .. } = facts.inputs;
    let is_stuck = matches!(verdict.outcome, Outcome::Hold(_))
        && !facts.inputs.is_paused()
        && facts.step.is_stalled(rollout, Duration::ZERO)
        // At the deadline, silent canaries count as failed in the next observation.
        && at_stage(&facts.roster.nodes, &Stage::Silent).next().is_none();
    if !(is_stuck && view.is_leader && rollout.limits.rolls_back_on_stall) {
        return verdict;
    }
    let is_broken = facts.is_lasting(facts.step.broken_since);
    let ending = if is_broken { Ending::Quarantine } else { Ending::Withdraw };
    let waited = format_exact(deadline(rollout));
    Verdict::fail(ending, format!("the step stalled for {waited}: {}", verdict.reason))
}

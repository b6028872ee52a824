//! Are the operator's metrics within their thresholds, and do the canaries' requests succeed?
//!
//! **Reads** the leader's [measurements](crate::rollout::facts::measurements), and its comparison of each program's
//! [requests](cairn_games::RequestGate).
//!
//! **Holds** while a metric has no result, and after the bake time until each has passed a new measurement. It also
//! holds while clearly more of a program's requests fail, are abandoned or, with `--max-slowdown`, are slow than is
//! normal for it and its host, until later ones are well. So usual failures, a slow region, two short bursts and an
//! outage on both versions pass in the end. A lasting outage holds for good, as do failures that begin in the last step.
//!
//! **Never fails** the step itself. A breached threshold, and requests that stay bad only on canaries, are recorded
//! as failures, for which the gate on [canaries](super::canaries) quarantines.

use crate::rollout::facts::{Inputs, StepFacts};
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>, is_confirmed: bool) -> Verdict {
    let Inputs { rollout, view, .. } = facts.inputs;
    if !facts.gate_holds.is_empty() {
        return Verdict::hold(Wait::Health, facts.gate_holds.join("; "));
    }
    let names = &rollout.limits.metric_gates;
    let passed: Vec<_> = names.iter().map(|name| format!("gate {name} passed")).collect();
    Verdict::pass(passed.join("; ")).explained_if(view.is_leader && is_confirmed)
}

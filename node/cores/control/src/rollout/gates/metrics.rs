//! Are the operator's metrics within their thresholds, and do the canaries' requests succeed?
//!
//! **Reads** the leader's [measurements](crate::rollout::facts::measurements), and its comparison of failed requests.
//!
//! **Holds** while a metric has no result, and after the bake time until each has passed a new measurement. It also
//! holds while clearly more requests fail than is usual on the baseline, until later ones succeed. So rare failures, a
//! short burst and an outage on both versions pass in the end.
//!
//! **Never fails** the step itself. A breached threshold, and requests that keep failing only on canaries, are recorded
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

//! Are the canaries still healthy after the bake time? Their last reports may be seconds old.
//!
//! **Reads** the answers to the leader's [`Challenge`], which it issues once the gates on edits, bake time, uptime,
//! traffic and matches pass.
//!
//! **Holds** until each challenged canary has answered while none of its servers held the step. A canary answers once
//! its games have made progress again. **Never fails** the step.

use cairn_types::text::name_list;

use crate::rollout::facts::StepFacts;
use crate::rollout::facts::challenge::Challenge;
use crate::rollout::verdict::{Outcome, Verdict, Wait};

/// `is_ready`: the gates that precede this one pass.
pub(super) fn verdict(facts: &StepFacts<'_>, is_ready: bool) -> Verdict {
    let mut verdict = match facts.challenge {
        Some(challenge) => judge_answers(facts, challenge),
        None => Verdict::hold(Wait::Evidence, ""),
    };
    if is_ready && facts.inputs.view.defects.silence_passes.is_on() {
        verdict.outcome = Outcome::Pass;
    }
    verdict
}

fn judge_answers(facts: &StepFacts<'_>, challenge: &Challenge) -> Verdict {
    let (nodes, view) = (&facts.roster.nodes, facts.inputs.view);
    if challenge.pending(nodes).next().is_none() {
        return Verdict::pass("");
    }
    // The gate on servers names the others.
    let late = challenge.pending(nodes).filter(|canary| canary.hold.is_none());
    let late: Vec<_> = late.map(|canary| &canary.name).collect();
    if late.is_empty() || !challenge.is_overdue(view.confirmation_delay, view.now) {
        return Verdict::hold(Wait::Evidence, "");
    }
    Verdict::hold(Wait::Evidence, format!("waiting for confirmation from {}", name_list(&late)))
}

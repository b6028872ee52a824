//! Is a withdrawal really inconclusive? This review comes last, and changes no other verdict.
//!
//! **Reads** this attempt's crashes and hangs, the losses on the baseline, and the channel's earlier withdrawals.
//!
//! **Quarantines** after all if:
//!
//! - the canaries crashed or hung clearly more often than the baseline, beyond once for each server. That catches
//!   a long-lived server that hangs and recovers again and again;
//! - a canary was harmed, and no other is left;
//! - new losses of hosts or servers have ended this attempt and an earlier one, and the baseline had none in this one.
//!   A server that is still gone from the earlier attempt is no new loss.
//!
//! **Withdraws** otherwise.

use super::canaries;
use crate::rollout::facts::StepFacts;
use crate::rollout::facts::participant::{Health, Participant, canaries_count};
use crate::rollout::facts::roster::Roster;
use crate::rollout::verdict::{Ending, Outcome, Verdict};

pub(super) fn review(facts: &StepFacts<'_>, verdict: Verdict) -> Verdict {
    if verdict.outcome != Outcome::Fail(Ending::Withdraw) {
        return verdict;
    }
    let Roster { games, nodes, .. } = facts.roster;
    let harm = games.excess().or_else(|| harm_without_survivor(nodes));
    let (ending, remark) = match &harm {
        Some(description) => (Ending::Quarantine, description.as_str()),
        None if are_losses_repeated(facts) => {
            (Ending::Quarantine, "hosts or servers were lost in an earlier attempt too")
        }
        None => (Ending::Withdraw, "the result is inconclusive, so the rollout can be repeated"),
    };
    Verdict::fail(ending, format!("{}; {remark}", verdict.reason))
}

/// Returns whether hosts or servers that were lost in this attempt keep the step from passing.
pub(crate) fn has_losses(facts: &StepFacts<'_>) -> bool {
    match facts.inputs.health {
        Health::Failing => canaries::is_only_absence(facts),
        Health::Healthy | Health::Waiting => {
            facts.is_lasting(facts.step.held_since) && !facts.is_lasting(facts.step.broken_since)
        }
    }
}

fn are_losses_repeated(facts: &StepFacts<'_>) -> bool {
    let Roster { evidence, first_generation, has_baseline_loss, .. } = facts.roster;
    has_losses(facts) && evidence.was_withdrawn(*first_generation) && !has_baseline_loss
}

/// Describes a canary's harm, if every other canary has failed or is lost too. `--max-failing` allows for a broken
/// host, but nothing then shows that the version works on another.
fn harm_without_survivor(nodes: &[Participant]) -> Option<String> {
    let node = nodes.iter().find(|node| node.stage.is_harmed() && canaries_count(nodes) == 0)?;
    Some(format!("no canary is left, after {}: {}", node.name, node.stage.failure()?))
}

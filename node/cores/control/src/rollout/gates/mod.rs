//! The gates of a step. Each is one file, reads the [facts](super::facts), changes nothing, and returns a [`Verdict`].
//!
//! A gate *passes*, *holds* the step, or fails it in one of two ways. It *withdraws* the version if that may not be at
//! fault: the result is `inconclusive`, and the rollout can be repeated. It *quarantines* the version on evidence
//! of harm. The most severe verdict counts; then [`deadline`] and [`withdrawal`] review it.

mod bake;
pub(super) mod canaries;
mod confirmation;
mod deadline;
pub(super) mod edits;
mod matches;
mod metrics;
pub(super) mod servers;
mod traffic;
pub(super) mod uptime;
pub(super) mod withdrawal;

use super::facts::StepFacts;
use super::facts::participant::Health;
use super::replacement::raised_share;
use super::verdict::Verdict;

/// Returns the verdict of all gates. Their order is that of the reasons which operators read.
pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    let evidence = evidence(facts);
    let confirmation = routine(facts, confirmation::verdict(facts, evidence.passes()));
    let is_confirmed = facts.inputs.health == Health::Healthy && confirmation.passes();
    let all = Verdict::combine(&[
        servers::verdict(facts),
        canaries::verdict(facts),
        evidence,
        confirmation,
        routine(facts, coverage_remark(facts)),
        metrics::verdict(facts, is_confirmed),
        Verdict::pass(facts.roster.requests.summary().unwrap_or_default()),
        Verdict::pass(raised_share(facts.inputs.rollout).unwrap_or_default()),
    ]);
    withdrawal::review(facts, deadline::enforce(facts, all))
}

/// Returns the verdict of the gates that precede the confirmation.
pub(super) fn evidence(facts: &StepFacts<'_>) -> Verdict {
    Verdict::combine(&[
        edits::verdict(facts.edits),
        routine(facts, bake::verdict(facts)),
        routine(facts, uptime::verdict(facts)),
        routine(facts, traffic::verdict(facts)),
        matches::verdict(facts),
    ])
}

/// Routine remarks would distract from a problem with the canaries.
fn routine(facts: &StepFacts<'_>, verdict: Verdict) -> Verdict {
    verdict.explained_if(facts.inputs.health == Health::Healthy)
}

/// Always passes, with a remark if no game is judged.
fn coverage_remark(facts: &StepFacts<'_>) -> Verdict {
    if facts.inputs.rollout.limits.ignores_games {
        return Verdict::pass("game gates are off");
    }
    Verdict::pass("no game was observed")
        .explained_if(traffic::verdict(facts).passes() && !facts.roster.evidence.is_adopted())
}

//! Are the canaries' servers up?
//!
//! **Reads** the [`Hold`] of each node, without those that are normal on the baseline, such as the end of a match.
//!
//! **Holds** while a server is hung, or has ended uncleanly and is not back. One that is back only delays its canary's
//! confirmation, until it has been up for a bake time; so a deploy passes. A server that has ended cleanly, a pod that
//! was scaled in, and a short job beside a server hold nothing.
//!
//! It also holds a rerun while a server that vanished on this version in an earlier attempt is still gone, unless a
//! host on the baseline lost as many, as in a scale-in. So a version that kills unsupervised servers by a signal, or
//! makes them exit with 0, is inconclusive in every attempt, and never goes live.
//!
//! **Never fails** the step itself. If the hold lasts, the [deadline](super::deadline) quarantines or withdraws.

use cairn_games::Hold;
use cairn_types::text::name_list;

use crate::rollout::facts::StepFacts;
use crate::rollout::facts::games::is_few;
use crate::rollout::facts::participant::{Participant, Stage, canaries_count};
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    let holding = holds(facts);
    let worst = holding.clone().map(|(_, hold)| hold).min();
    let Some(worst @ (hold, description)) = worst else { return Verdict::pass("") };
    let names: Vec<_> =
        holding.filter(|(_, other)| *other == worst).map(|(canary, _)| &canary.name).collect();
    let reason = format!("{}: {description}", name_list(&names));
    // A server that is up only delays the confirmation of its own canary.
    if hold.is_down() { Verdict::hold(Wait::Health, reason) } else { Verdict::pass(reason) }
}

/// Returns the nodes whose servers hold the step. Of those that have confirmed, a few may have servers that are
/// restarting: in a large step, some always are.
pub(crate) fn holds<'a>(
    facts: &StepFacts<'a>,
) -> impl Iterator<Item = (&'a Participant, &'a (Hold, String))> + Clone + use<'a> {
    let (nodes, challenge) = (&facts.roster.nodes, facts.challenge);
    let all = nodes.iter().filter_map(|canary| Some((canary, canary.hold.as_ref()?)));
    let down = all.clone().filter(|(_, (hold, _))| hold.is_down()).count();
    let are_few_down = is_few(down as u64, canaries_count(nodes) as u64);
    all.filter(move |(canary, (hold, _))| {
        challenge.is_none_or(|challenge| challenge.awaits(&canary.node))
            || canary.stage == Stage::Baseline
            || (hold.is_down() && !are_few_down)
    })
}

//! Finds the canaries whose services hang on the baseline too, as when their database does not answer.
//!
//! Game servers are left out. Their hangs are compared by [rate](super::games).

use cairn_games::{Hold, RequestCounts, Trouble};

use super::participant::{Participant, Stage, at_stage};
use super::view::View;
use crate::report::{Participation, Report};

pub(super) fn mark_shared_hangs(nodes: &mut [Participant], channel: &str, view: &View<'_>) {
    let is_hung = |node: &Participant| matches!(node.hold, Some((Hold::Hung, _)));
    if !nodes.iter().any(is_hung) {
        return;
    }
    let baseline = at_stage(nodes, &Stage::Baseline).filter_map(|node| view.report(&node.node));
    let hung = Vec::from_iter(
        baseline
            .filter(|report| has_hung_game(report, channel))
            .filter_map(|report| report.rollout(channel)),
    );
    for canary in nodes.iter_mut().filter(|node| is_hung(node)) {
        let Some(own) = view.report(&canary.node).and_then(|report| report.rollout(channel)) else {
            continue;
        };
        canary.shares_hang = own.servers.holds.get(&Hold::Hung).is_some_and(|program| {
            may_serve(own, program) && hung.iter().any(|other| may_serve(other, program))
        });
    }
}

fn has_hung_game(report: &Report, channel: &str) -> bool {
    let mut troubles = report
        .games
        .iter()
        .filter(|health| health.channel == channel)
        .flat_map(|health| health.troubles());
    troubles.any(|(trouble, _)| trouble == Trouble::Hung)
}

/// Returns whether a program has served requests on a node. An oversized report does not say which one has.
fn may_serve(part: &Participation, program: &str) -> bool {
    match part.services.is_empty() {
        true => part.requests != RequestCounts::default(),
        false => part.services.contains_key(program),
    }
}

//! The condition of an object, from the nodes' progress.

use cairn_control::command::plan::NO_CONTROLLER_KEY;
use cairn_control::command::{Goal, NodeProgress, State, lockout};
use cairn_control::{blocks_version, name_list};
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::past::up_to;
use super::{Nodes, Report};

/// Returns the condition for the nodes' progress toward the requested version. `history` may be empty.
pub fn report((current, history): (&Channel, &[Step]), status: &Status, requested: &str) -> Report {
    let (Some(goal), Some(newest)) = (Goal::current(current), current.chain.first()) else {
        let message = format!(
            "{} has no version yet; if the fleet has lost its state, publish {requested} again, then delete \
             and recreate this object",
            current.channel
        );
        return Report { nodes: Some(Nodes::default()), ..Report::waiting("Converging", message) };
    };
    let mut tally = goal.tally(status);
    // Each agent lists itself first, but all bridges must name the same node.
    tally.nodes.sort_by(|one, other| one.name.cmp(&other.name));
    tally.down.sort();
    let all = tally.nodes.len();
    if goal.version != requested {
        let Step { generation, reason, actor, writer, .. } =
            current.latest_change().unwrap_or(newest);
        let message = format!(
            "generation {generation} changed the channel to {}: {reason} ({actor}, {writer})",
            goal.version
        );
        let report = Report::stalled("Superseded", message);
        return Report { nodes: Some(Nodes { all, ..Nodes::default() }), ..report };
    }
    let has_failed = |node: &NodeProgress| matches!(node.state, State::Rejected(_));
    let rejected = tally.nodes.iter().filter(|node| has_failed(node)).count();
    // The leader also counts the canaries that it has lost.
    let allowed = failing_allowed(current, history, all + tally.down.len());
    let unwritable = tally.excuse_unwritable(allowed);
    let unwritable = (!unwritable.is_empty()).then(|| {
        format!(
            "cannot store it on a full or broken disk, within maxFailing: {}",
            name_list(&unwritable)
        )
    });
    let is_tolerated = rejected <= allowed;
    // While the steps run, the leader may replace the canaries. Afterwards some node must serve the version.
    let is_tolerated = is_tolerated && (rejected < all || current.rollout.is_some());
    let tolerated = tally.nodes.extract_if(.., |node| is_tolerated && has_failed(node));
    let tolerated = Vec::from_iter(tolerated.map(|node| node.name));
    let blocker =
        status.blockers.iter().find(|one| blocks_version(one, &current.channel, requested));
    let report =
        match (tally.first_rejection(), tally.pending().into_iter().next(), &current.rollout) {
            (Some((name, fault)), ..) => Report::stalled(
                "Rejected",
                format!("{name} rejected {requested}: {} ({})", fault.reason, fault.code),
            ),
            _ if let Some(blocker) = blocker => {
                Report::stalled("Blocked", format!("{}; {}", blocker.cause, blocker.fix))
            }
            (None, Some(behind), _) => Report::waiting("Converging", behind),
            (None, None, Some(rollout)) if rollout.paused => {
                let message = format!(
                    "{}, paused; `cairn rollout promote` advances it",
                    rollout.step_label()
                );
                Report { is_paused: true, ..Report::waiting("InSteps", message) }
            }
            (None, None, Some(rollout)) if !status.coordinator.moves_releases => {
                Report::waiting("InSteps", format!("{}; {NO_CONTROLLER_KEY}", rollout.step_label()))
            }
            (None, None, Some(rollout)) => {
                let parts = [rollout.step_label()].into_iter().chain(unwritable);
                Report::waiting("InSteps", Vec::from_iter(parts).join("; "))
            }
            (None, None, None) => {
                let mut parts =
                    vec![format!("{requested} is live, generation {}", goal.generation)];
                let failed = (!tolerated.is_empty()).then(|| name_list(&tolerated));
                parts.extend(failed.map(|names| format!("failed within maxFailing: {names}")));
                parts.extend(unwritable);
                let down = (!tally.down.is_empty()).then(|| name_list(&tally.down));
                parts.extend(down.map(|down| format!("down, to catch up later: {down}")));
                let stopped = (!tally.stopped.is_empty()).then(|| name_list(&tally.stopped));
                parts.extend(stopped.map(|names| format!("stopped while games ran: {names}")));
                parts.extend(lockout::warning(status, &current.channel));
                Report { ready: "True", ..Report::waiting("Live", parts.join("; ")) }
            }
        };
    Report { nodes: Some(Nodes { all, active: tally.active_count(), rejected }), ..report }
}

/// Returns how many of `nodes_count` nodes may fail, if a staged rollout has set the channel's version. Otherwise,
/// as after a rollback, none may.
fn failing_allowed(current: &Channel, history: &[Step], nodes_count: usize) -> usize {
    let history = up_to(current, history);
    let steps =
        if history.is_empty() || current.rollout.is_some() { &current.chain } else { history };
    let last =
        steps.iter().find(|step| step.step.is_some() || step.kind != Some(Kind::Continuation));
    last.map_or(0, |step| step.failing_allowed(nodes_count))
}

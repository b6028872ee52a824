//! One poll of a waiting command.

use cairn_bridge as bridge;
use cairn_control::command::missed_games::{self, Demand};
use cairn_control::command::{Goal, Tally, guard};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use super::{Next, Phase, Request, kill};
use crate::sim::control::Bug;
use crate::sim::control::process::Node;
use crate::timeline::Command;

/// Polls the agent, and describes any pending work in `entry.message`.
pub(super) fn poll(
    node: &mut Node<'_>,
    request: &Request,
    phase: Phase,
    entry: &mut Command,
    bug: Option<Bug>,
) -> Next {
    let channel = request.channel;
    let demand = if request.intent.is_rollback() { Demand::Rollback } else { Demand::Release };
    Ok(match phase {
        Phase::Discovering | Phase::Proposed(_) => Some(phase),
        Phase::Converging(goal) => match is_reached(node, (&goal, demand), entry, bug)? {
            false => Some(Phase::Converging(goal)),
            true => (goal.is_staged && request.intent.follows_rollout())
                .then_some(Phase::Watching(goal)),
        },
        Phase::Watching(goal) => {
            let view = node.channel(channel)?;
            let completed = match bug {
                Some(Bug::WatchFollowsAnyRelease) => {
                    Goal::current(&view).filter(|goal| !goal.is_staged)
                }
                _ => goal.completed(&view)?,
            };
            let progress = node.process.control.progress(node.core, channel, node.now);
            entry.message = progress.detail;
            if progress.stalled {
                return Err(Failure::new(Exit::Timeout, format!("stalled: {}", entry.message)));
            }
            Some(completed.map_or(Phase::Watching(goal), Phase::Completing))
        }
        Phase::Awaiting(goal) => {
            let view = node.channel(channel)?;
            let completed = goal.completed(&view)?;
            if completed.is_none() {
                guard::check_advancing(&view)?;
            }
            Some(completed.map_or(Phase::Awaiting(goal), Phase::Completing))
        }
        Phase::Completing(goal) => {
            (!is_reached(node, (&goal, demand), entry, bug)?).then_some(Phase::Completing(goal))
        }
        Phase::Reconciling(version) => {
            let (status, view) = (node.status(), node.channel(channel)?);
            let report = bridge::report((&view, &[]), &status, &version);
            // An object that is ready except for tolerated hosts names them, and so does not claim what C1 checks.
            let has_failures = report.nodes.is_some_and(|nodes| nodes.active < nodes.all);
            if report.is_stalled || (report.is_settled() && has_failures) {
                return Err(failure(&report));
            }
            Goal::current(&view).into_iter().for_each(|goal| count(&goal.tally(&status), entry));
            entry.message.clone_from(&report.message);
            (!report.is_settled()).then_some(Phase::Reconciling(version))
        }
        Phase::Storing(record) => kill::poll_stored(node, record)?,
        Phase::Confirming(record) => kill::poll_confirmed(node, record, entry)?,
    })
}

fn is_reached(
    node: &mut Node<'_>,
    (goal, demand): (&Goal, Demand),
    entry: &mut Command,
    bug: Option<Bug>,
) -> Result<bool, Failure> {
    let (mut status, mut view) = (node.status(), node.channel(&goal.channel)?);
    if bug == Some(Bug::SuccessByGeneration) {
        ignore_digests(goal, &mut status, &mut view);
    }
    let tally = goal.check(&status, &view)?;
    count(&tally, entry);
    let pending =
        [tally.pending(), missed_games::of_change(goal, &tally, &status, demand)].concat();
    entry.message = pending.join(", ");
    Ok(pending.is_empty())
}

fn count(tally: &Tally, entry: &mut Command) {
    entry.reported_done = tally.nodes.iter().filter_map(|node| node.node.parse().ok()).collect();
}

/// Makes every digest match, so that only generations decide.
fn ignore_digests(goal: &Goal, status: &mut Status, view: &mut Channel) {
    let own = status.channels.iter_mut().map(|served| &mut served.active_digest);
    let others = status.members.iter_mut().flat_map(|member| &mut member.channels);
    let digests =
        own.chain(others.map(|served| &mut served.active_digest)).chain([&mut view.digest]);
    digests.for_each(|digest| *digest = Some(goal.digest));
}

/// Maps a bridge's status condition to the exit code of an equivalent command.
pub(super) fn failure(report: &bridge::Report) -> Failure {
    let exit = match report.reason {
        "Refused" => Exit::Usage,
        "Rejected" => Exit::Rollout,
        "Blocked" => Exit::Timeout,
        _ => Exit::Conflict,
    };
    Failure::new(exit, format!("{}: {}", report.reason, report.message))
}

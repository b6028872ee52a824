//! C1: a command exits with 0 only if its change is in effect on every node that it counted, and it counts
//! every reachable node of the channel. A staged rollout without `--watch` counts only the nodes of its step.
//!
//! An acknowledged kill switch also stays in effect until a causally later record ends it.

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::exit::Exit;

use super::Violation;
use crate::timeline::{
    Claim, Command, DETECTION_LATENCY, NodeState, REPORT_LATENCY, Timeline, before,
};

/// Adds a violation for every falsely reported success.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    for command in timeline.commands.iter().filter(|command| command.exit == Exit::Ok) {
        let Some(claim) = &command.claim else { continue };
        let refuted = false_claim(timeline, command, claim).map(|problem| (command.ended, problem));
        let reverted = match claim {
            Claim::Kill { id, rule, off: true } => reverted_kill(timeline, command, id, rule),
            _ => None,
        };
        found.extend(refuted.into_iter().chain(reverted).map(|(at, problem)| Violation {
            invariant: "C1",
            at,
            message: format!("{command}, but {problem}"),
        }));
    }
}

/// Returns the reason if the claim was false when the command exited.
fn false_claim(timeline: &Timeline, command: &Command, claim: &Claim) -> Option<String> {
    let Command { channel, agent, ended, .. } = *command;
    let is_in_effect = |node: &NodeState| match claim {
        Claim::Version { digest, .. } => node.serves(channel, digest),
        Claim::Kill { rule, off, .. } => node.disables(channel, rule) == *off,
    };
    // A report describes the past: another change may have reached the node since it was sent.
    let was_in_effect = |id, latency| {
        let nodes = timeline.during(before(ended, latency), ended).iter().flat_map(|at| &at.nodes);
        nodes.filter(|node| node.id == id).any(|node| is_in_effect(node))
    };
    let fleet = timeline.at(ended)?;
    let current = fleet.node(agent)?.directive(channel).and_then(|now| now.rollout.as_ref());
    let is_required = |node: &NodeState| match claim {
        // The same version may have been planned again since, with other canaries.
        Claim::Version { step: Some(step), .. } => {
            node.is_canary(channel, step) && current.is_none_or(|now| node.is_canary(channel, now))
        }
        _ => node.served_channel(channel).is_some(),
    };
    let missed = fleet.nodes.iter().find(|node| {
        is_required(node)
            && timeline.is_reachable(agent, node.process, ended, ended)
            && !was_in_effect(node.id, REPORT_LATENCY)
    });
    if let Some(node) = missed {
        return Some(format!("it is not in effect on the reachable node {}", node.name));
    }
    if matches!(claim, Claim::Version { .. }) && command.reported_done.is_empty() {
        return Some("it counted no node".to_owned());
    }
    let miscounted =
        command.reported_done.iter().find(|id| !was_in_effect(**id, DETECTION_LATENCY))?;
    Some(format!("it is not in effect on the counted node {miscounted:?}"))
}

/// Returns the time and node at which an acknowledged kill switch lapsed without a cause.
fn reverted_kill(
    timeline: &Timeline,
    command: &Command,
    id: &Digest,
    rule: &str,
) -> Option<(Time, String)> {
    let Command { channel, agent, ended, .. } = *command;
    let until = timeline.kill_ended(id).map_or(Time(u64::MAX), |at| Time(at.0.saturating_sub(1)));
    let reached = timeline.at(ended)?.nodes.iter().filter(|node| {
        node.served_channel(channel).is_some()
            && timeline.is_reachable(agent, node.process, ended, ended)
    });
    let reached: Vec<_> = reached.map(|node| node.id).collect();
    timeline.during(ended, until).iter().filter(|_| ended < until).find_map(|fleet| {
        // A backup keeps the node's id but not the kill. C5 checks that the node learns it again.
        let is_enabled = |node: &NodeState| {
            reached.contains(&node.id)
                && !node.disables(channel, rule)
                && !timeline.is_restored(node.id, ended, fleet.at)
        };
        let node = fleet.nodes.iter().find(|node| is_enabled(node))?;
        Some((
            fleet.at,
            format!("{} enabled {rule} without an unkill that saw the kill", node.name),
        ))
    })
}

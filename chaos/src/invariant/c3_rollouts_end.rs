//! C3: every rollout completes, rolls back, is paused by an operator, or is reported as stalled by its
//! deadline.
//!
//! A report is not enough if the leader could act: in a stable fleet, a step with a healthy canary advances,
//! and a percentage step that has lost its canaries gets new ones. A silent canary first holds it for two minutes.
//! A failed canary is rolled back also on a frozen channel.

use std::time::Duration;

use cairn_control::host::disk::Pace;
use cairn_control::rollout::PROGRESS_DEADLINE;
use cairn_control::startup::FLEET_WAIT;
use cairn_gossip::{Directive, Rollout, Step, Time};
use cairn_types::blocker::BlockerKind;

use super::Violation;
use crate::timeline::{
    EtcdHealth, JOIN_LATENCY, NodeState, Snapshot, StatusCheck, Timeline, before,
};

/// Maximum delay before an agent starts timing a step: its idle poll period.
const POLL_LATENCY: Duration = Duration::from_secs(1);
/// Maximum time for a leader to act after the bake time: its predecessor's lease (5 s), a change of watchers
/// (5 s), staging (2 s) and a report (3 s).
const LEADER_LATENCY: Duration = Duration::from_secs(15);
/// The time for which a silent canary holds its step.
const SILENCE: Duration = Duration::from_secs(120);
/// The time after a node has joined in which the leader may wait for the next to become a canary.
const TURNOVER: Duration = Duration::from_secs(60);

/// Adds a violation for every status check that finds a rollout overdue.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    for check in &timeline.checks {
        let Some(agent) = timeline.at(check.at).and_then(|fleet| fleet.node(check.agent)) else {
            continue;
        };
        for channel in agent.channels.keys() {
            let frozen = agent.directive(channel).filter(|directive| directive.freeze);
            if let Some(directive) = frozen.filter(|one| keeps_failure(timeline, check.at, one)) {
                let (version, name) = (&directive.target.version, &agent.name);
                let message =
                    format!("at {name}, {version} has failed on the frozen {channel}, and stays");
                found.push(Violation { invariant: "C3", at: check.at, message });
            }
            let Some((directive, rollout)) = running_rollout(agent, channel) else { continue };
            let problem = match () {
                () if is_unreported(timeline, check, directive, rollout) => {
                    "is past its deadline, and is not reported as stalled"
                }
                () if is_stuck(timeline, check.at, directive, rollout) => {
                    "neither advances nor gets a new canary in a stable fleet"
                }
                () => continue,
            };
            let (step, version, name) = (rollout.step + 1, &directive.target.version, &agent.name);
            let message = format!("at {name}, step {step} of {version} on {channel} {problem}");
            found.push(Violation { invariant: "C3", at: check.at, message });
        }
    }
}

/// Returns the rollout in a node's record, unless it is paused, frozen or revoked. C8 covers revoked records.
fn running_rollout<'a>(node: &'a NodeState, channel: &str) -> Option<(&'a Directive, &'a Rollout)> {
    let state = node.channels.get(channel).filter(|state| !state.is_revoked)?;
    let directive = state.directive.as_deref().filter(|directive| !directive.freeze)?;
    Some((directive, directive.rollout.as_ref().filter(|rollout| !rollout.paused)?))
}

fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

/// Whether the agent has known this step for longer than its bake time and deadline, and reports nothing.
fn is_unreported(
    timeline: &Timeline,
    check: &StatusCheck,
    directive: &Directive,
    rollout: &Rollout,
) -> bool {
    let deadline = rollout.limits.progress_deadline_ms.map_or(PROGRESS_DEADLINE, millis);
    let from = before(check.at, millis(rollout.bake_ms) + deadline + POLL_LATENCY * 2);
    let is_same_step = |_: &Snapshot, agent: &NodeState| {
        running_rollout(agent, &directive.channel).is_some_and(|(then, step)| {
            then.target == directive.target
                && (step.salt, step.step) == (rollout.salt, rollout.step)
        })
    };
    let is_reported = check.blockers.iter().any(|blocker| {
        blocker.kind == BlockerKind::RolloutStalled
            && blocker.channel.as_ref() == Some(&directive.channel)
    });
    !is_reported && timeline.always(check.agent, (from, check.at), is_same_step)
}

/// Whether a rollout that tolerates no failure has had one in a stable fleet, and a leader could have rolled it back.
fn keeps_failure(timeline: &Timeline, at: Time, directive: &Directive) -> bool {
    let Some(rollout) = &directive.rollout else { return false };
    // A new leader first waits for its fleet, in which older members might refuse the rollback.
    let from = before(at, LEADER_LATENCY + FLEET_WAIT);
    let can_act = |fleet: &Snapshot| {
        fleet.etcd == EtcdHealth::Healthy
            && fleet.nodes.iter().any(|node| node.has_controller_key)
            && fleet.nodes.iter().all(|node| {
                node.disk == Pace::Working && !node.channels[&*directive.channel].is_revoked
            })
    };
    let is_current = |fleet: &Snapshot| {
        fleet.nodes.iter().all(|node| node.directive(&directive.channel) == Some(directive))
    };
    let mut failures = timeline.failures.iter().filter(|failure| {
        let failed = &failure.directive;
        (&failed.channel, &failed.target) == (&directive.channel, &directive.target)
            && failed.rollout.as_ref().is_some_and(|one| one.salt == rollout.salt)
            && failure.at <= from
    });
    (rollout.gates.failing_max, rollout.limits.failing_share) == (0, None)
        && timeline.during(from, at).iter().all(is_current)
        && failures.any(|failure| {
            timeline.is_stable(failure.at, at)
                && timeline.during(failure.at, at).iter().all(can_act)
        })
}

/// Whether a canary of this step has crashed or has stopped in a partition, and has not returned.
fn has_lost_canary(timeline: &Timeline, at: Time, directive: &Directive) -> bool {
    let Some(now) = timeline.at(at) else { return false };
    let is_lost = |node: &NodeState| {
        // The rollout may have been paused then.
        let known = node.directive(&directive.channel).filter(|one| one.target == directive.target);
        let rollout = known.and_then(|known| known.rollout.as_ref());
        let is_canary = rollout.is_some_and(|rollout| node.is_canary(&directive.channel, rollout));
        is_canary && now.nodes.iter().all(|live| live.id != node.id)
    };
    let crashes = timeline.crashes.iter().filter(|crash| **crash <= at);
    let mut fleets =
        crashes.filter_map(|crash| timeline.at(before(*crash, Duration::from_micros(1))));
    let has_left_unheard = |pair: &[Snapshot]| {
        let [earlier, later] = pair else { return false };
        let has_left = |node: &NodeState| later.node(node.process).is_none() && is_lost(node);
        earlier.partition.is_some() && earlier.nodes.iter().any(|node| has_left(node))
    };
    fleets.any(|fleet| fleet.nodes.iter().any(|node| is_lost(node)))
        || timeline.during(Time::default(), at).windows(2).any(has_left_unheard)
}

/// Whether a node has joined the running fleet between `from` and `at`.
fn has_turnover(timeline: &Timeline, from: Time, at: Time) -> bool {
    let has_joined = |pair: &[Snapshot]| {
        let [earlier, later] = pair else { return false };
        let period = (before(earlier.at, JOIN_LATENCY), at);
        let has_run = |node: &NodeState| timeline.always(node.process, period, |_, _| true);
        later.nodes.iter().any(|node| earlier.node(node.process).is_none())
            && earlier.nodes.iter().any(|node| node.is_controller && has_run(node))
    };
    timeline.during(from, at).windows(2).any(has_joined)
}

/// Whether a leader could have advanced the step or replaced its canaries, and has written nothing.
fn is_stuck(timeline: &Timeline, at: Time, directive: &Directive, rollout: &Rollout) -> bool {
    let channel = &directive.channel;
    let has_percentage = rollout
        .steps
        .iter()
        .take(usize::from(rollout.step) + 1)
        .any(|step| matches!(step, Step::BasisPoints(_)));
    let has_failed = |node: &NodeState| {
        timeline
            .failures
            .iter()
            .any(|failure| failure.node == node.id && failure.directive.target == directive.target)
    };
    let mut hold = millis(rollout.bake_ms) + LEADER_LATENCY;
    let mut nodes = timeline.at(at).into_iter().flat_map(|fleet| &fleet.nodes);
    let has_canary = nodes.any(|node| node.is_canary(channel, rollout) && !has_failed(node));
    if !has_canary && has_turnover(timeline, before(at, TURNOVER + hold), at) {
        hold += TURNOVER;
    }
    if has_lost_canary(timeline, at, directive) {
        hold += SILENCE;
    }
    let from = before(at, hold);
    let can_be_canary = |node: &NodeState| match node.is_canary(channel, rollout) {
        true => !has_failed(node),
        false => has_percentage && node.is_eligible(channel),
    };
    // A node that has served a higher generation ignores this one. C8 covers that.
    let follows = |node: &NodeState| {
        let serving = node.served_channel(channel).and_then(|state| state.serving);
        running_rollout(node, channel).is_some_and(|(known, _)| known == directive)
            && serving.is_none_or(|(generation, _)| generation <= directive.generation)
    };
    let can_act = |fleet: &Snapshot| {
        fleet.etcd == EtcdHealth::Healthy
            && fleet.nodes.iter().all(|node| follows(node))
            && fleet.nodes.iter().all(|node| node.disk != Pace::Stalled)
            && fleet.nodes.iter().any(|node| node.has_controller_key && node.disk == Pace::Working)
            && fleet.nodes.iter().any(|node| can_be_canary(node))
    };
    // No canary can serve a version that is lost. C6 covers that.
    timeline.during(from, at).iter().all(can_act)
        && timeline.is_stable(from, at)
        && !timeline.is_lost(&directive.target.digest, at)
}

//! C8: whenever a release or a rollback could not succeed, `status --check` exits with 3 and names the cause.
//!
//! C3 covers stalled rollouts, and C6 missing content.

use std::time::Duration;

use cairn_types::blocker::BlockerKind;

use super::Violation;
use crate::timeline::{
    DETECTION_LATENCY, EtcdHealth, JOIN_LATENCY, NodeState, REPORT_LATENCY, Snapshot, StatusCheck,
    Timeline, before,
};

/// Maximum time for a watcher to detect an etcd failure: the period of its write probe or its grace period
/// for an etcd election (5 s each), plus two polls.
const WATCH_LATENCY: Duration = Duration::from_secs(7);
/// An agent's grace period for a node that is ahead of its record (10 s), plus a poll.
const AHEAD_LATENCY: Duration = Duration::from_secs(11);
/// Maximum time for the minority side of a partition to declare all other nodes down. It probes them one by
/// one: up to two rounds over seven members (2 s each), then the suspicion timeout (7 s).
const ISOLATION_LATENCY: Duration = Duration::from_secs(35);

/// Adds a violation for every cause that a status check does not name.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    for check in &timeline.checks {
        let Some(agent) = timeline.at(check.at).and_then(|fleet| fleet.node(check.agent)) else {
            continue;
        };
        for (kind, channel) in causes(timeline, check, agent) {
            let mut blockers = check.blockers.iter();
            if !blockers
                .any(|blocker| blocker.kind == kind && blocker.channel.as_deref() == channel)
            {
                let scope = channel.unwrap_or("the fleet");
                let message = format!("{} does not report {kind:?} for {scope}", agent.name);
                found.push(Violation { invariant: "C8", at: check.at, message });
            }
        }
    }
}

/// Returns the blockers that have lasted long enough for the agent to detect them.
fn causes(
    timeline: &Timeline,
    check: &StatusCheck,
    agent: &NodeState,
) -> Vec<(BlockerKind, Option<&'static str>)> {
    let at = check.at;
    // These come from other nodes' reports, and a dead node's last report counts until it is declared down.
    let has_lasted = |latency: Duration, holds: &dyn Fn(&Snapshot, &NodeState) -> bool| {
        let from = before(at, (latency + REPORT_LATENCY).max(JOIN_LATENCY));
        timeline.always(check.agent, (from, at), holds)
            && timeline.is_undisturbed(before(at, DETECTION_LATENCY), at)
            && timeline.is_network_steady(before(at, ISOLATION_LATENCY), at)
    };
    let unreachable = has_lasted(WATCH_LATENCY, &|fleet, agent| {
        fleet.same_side(agent).all(|node| !node.reaches_etcd)
    });
    let read_only = has_lasted(WATCH_LATENCY, &|fleet, agent| {
        fleet.etcd == EtcdHealth::OutOfSpace && fleet.same_side(agent).any(|node| node.reaches_etcd)
    });
    // Without any controller, the blocker is an unreachable coordinator instead.
    let keyless = has_lasted(Duration::ZERO, &|fleet, agent| {
        fleet.same_side(agent).all(|node| !node.has_controller_key)
            && fleet.same_side(agent).any(|node| node.is_controller)
    });
    let mut causes = vec![
        (unreachable, BlockerKind::CoordinatorUnreachable, None),
        (read_only, BlockerKind::CoordinatorReadOnly, None),
        (keyless, BlockerKind::NoControllerKey, None),
    ];
    for (channel, state) in &agent.channels {
        let is_ahead = has_lasted(AHEAD_LATENCY, &|fleet, agent| {
            let recorded = agent.directive(channel).map_or(0, |directive| directive.generation);
            let mut serving =
                fleet.same_side(agent).filter_map(|node| node.served_channel(channel)?.serving);
            serving.any(|(generation, _)| generation > recorded)
        });
        // A node acts on a new record before it has stored it, which is when the snapshots show it.
        let is_repaired = timeline.writes.iter().any(|write| {
            write.directive.channel == *channel
                && (before(at, REPORT_LATENCY)..=at).contains(&write.at)
        });
        let is_ahead = is_ahead && !is_repaired;
        causes.push((state.is_revoked, BlockerKind::RevokedRecord, Some(*channel)));
        causes.push((state.is_served && is_ahead, BlockerKind::GenerationAhead, Some(*channel)));
    }
    causes.into_iter().filter(|(holds, ..)| *holds).map(|(_, kind, scope)| (kind, scope)).collect()
}

//! C2: any valid operator or bridge key can roll back, within its scope, to a retained version: during any
//! rollout, after any revocation and after any number of changes; by break-glass while etcd refuses writes.
//!
//! Such a rollback is never refused as invalid. It must exit with 0 unless a fault or a concurrent change
//! interferes.

use std::time::Duration;

use cairn_types::exit::Exit;

use super::Violation;
use crate::timeline::{
    Claim, Command, EtcdHealth, REPORT_LATENCY, Rollback, Timeline, Writer, before,
};

/// Adds a violation for every rollback that failed without a cause.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    for command in timeline.commands.iter().filter(|command| command.exit != Exit::Ok) {
        let Some(rollback) = command.rollback else { continue };
        // An agent with an older key list may not know the key yet. The list may arrive in the command's first instant.
        let period = (before(command.started, Duration::from_micros(1)), command.ended);
        let knows_key = timeline.always(command.agent, period, |fleet, agent| {
            agent.key_serial == fleet.key_serial
                && timeline.at(command.started).is_some_and(|at| at.key_serial == fleet.key_serial)
        });
        let problem = match command.exit {
            _ if !knows_key => continue,
            // If the agent must fetch the content first, success depends on the injected faults.
            Exit::Usage | Exit::Internal if !command.must_fetch => {
                "its key is valid and its version is retained"
            }
            _ if is_unhindered(timeline, command, rollback) => "nothing interfered",
            _ => continue,
        };
        let message = format!("{command}, although {problem}");
        found.push(Violation { invariant: "C2", at: command.ended, message });
    }
}

/// Whether the fleet was stable, etcd kept its data and was writable if needed, and the channel had its game hosts and no
/// concurrent change.
fn is_unhindered(timeline: &Timeline, command: &Command, rollback: Rollback) -> bool {
    // The agent may not have received a change that is more recent.
    let (from, to) = (before(command.started, REPORT_LATENCY), command.ended);
    let is_ready = timeline.during(from, to).iter().all(|fleet| {
        (rollback == Rollback::BreakGlass || fleet.etcd == EtcdHealth::Healthy)
            && fleet.nodes.iter().all(|node| node.key_serial == fleet.key_serial)
    });
    let target = match &command.claim {
        Some(Claim::Version { digest, .. }) => Some(*digest),
        _ => None,
    };
    let own = timeline.writes.iter().find(|write| write.writer == Writer::Command(command.number));
    let has_loss = timeline.losses.iter().any(|loss| (command.started..=to).contains(&loss.at));
    let is_raced = timeline.writes.iter().any(|write| {
        let is_earlier = own.is_none_or(|own| write.at < own.at);
        write.directive.channel == command.channel
            && (from..=to).contains(&write.at)
            && (is_earlier || Some(write.directive.target.digest) != target)
    });
    // Hosts that were lost, or that a restored census names, are down for the agent. Exit code 5 is then right.
    let has_lost_hosts = timeline.crashes.iter().any(|at| *at < from)
        || timeline.losses.iter().any(|loss| loss.at < from);
    let has_game_host = timeline
        .at(to)
        .is_some_and(|fleet| fleet.nodes.iter().any(|node| node.is_eligible(command.channel)));
    is_ready
        && !is_raced
        && !has_loss
        && (has_game_host || !has_lost_hosts)
        && timeline.is_stable(from, to)
}

//! C10: a rollback only moves to an earlier version of the channel's line, unless an operator names its target, and
//! a retry moves no further. A frozen channel only moves back. A rollout that its source no longer asks for does
//! not advance.
//!
//! The line is the timeline's own [model](crate::timeline::Line).

use std::time::Duration;

use cairn_control::REDIAL_PERIOD;
use cairn_control::command::BRIDGE;
use cairn_gossip::{Directive, Time};
use cairn_merkle::Digest;
use cairn_types::exit::Exit;

use super::Violation;
use crate::timeline::{
    Command, DETECTION_LATENCY, EtcdHealth, NodeState, Purpose, REPORT_LATENCY, Snapshot, Timeline,
    Write, Writer, before,
};

/// How long a bridge may take to withdraw a rollout: two polls (1 s each) and a proposal.
const WITHDRAWAL_LATENCY: Duration = Duration::from_millis(2_500);

/// Adds a violation for every wrong move, every rollback that is taken for a retry, and the first unwanted rollout.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    let mut violate = |at, message| found.push(Violation { invariant: "C10", at, message });
    for write in &timeline.writes {
        let Some(parent) = timeline.parent(write) else { continue };
        if let Some(problem) = wrong_move(timeline, parent, write) {
            let (writer, Directive { channel, target, .. }) = (write.writer, &write.directive);
            let (from, to) = (&parent.directive.target.version, &target.version);
            violate(
                write.at,
                format!("{writer:?} moves {channel} from {from} to {to}, but {problem}"),
            );
        }
    }
    for command in timeline.commands.iter().filter(|one| is_swallowed(timeline, one)) {
        violate(command.ended, format!("{command} without going back, but it is no retry"));
    }
    let checks = timeline.checks.iter().map(|check| check.at);
    let mut times = timeline.writes.iter().map(|write| write.decided).chain(checks);
    if let Some((at, problem)) = times.find_map(|at| Some((at, unwanted(timeline, at)?))) {
        violate(at, problem);
    }
}

fn is_quarantined(directive: &Directive, version: &Digest) -> bool {
    directive.quarantined.iter().any(|one| one.version.digest == *version)
}

fn wrong_move(timeline: &Timeline, parent: &Write, write: &Write) -> Option<&'static str> {
    let (old, new) = (&parent.directive, &write.directive);
    let (left, target) = (old.target.digest, new.target.digest);
    if left == target {
        let step = |directive: &Directive| directive.rollout.as_ref().map(|rollout| rollout.step);
        return (old.freeze && step(old) != step(new)).then_some("its rollout is frozen");
    }
    let is_back = parent.line.contains(&target);
    let skips = parent.line.after(target).any(|one| *one != left && !is_quarantined(old, one));
    Some(match write.purpose {
        _ if old.freeze && !is_back => "it is frozen, and that is not back",
        _ if is_back && new.writer == BRIDGE && new.rollout.is_some() => "a rollback has no steps",
        Purpose::Back { .. } | Purpose::Withdraw if !is_back => "that is not back",
        Purpose::Back { .. } | Purpose::Withdraw if skips => "that skips a good version",
        Purpose::Back { from: Some(from), .. } if from != left => "--from names another version",
        Purpose::Back { .. } if is_retry(timeline, parent, write) => {
            "it retries a rollback that is on record"
        }
        Purpose::Withdraw if is_quarantined(new, &left) => "a withdrawal quarantines nothing",
        _ => return None,
    })
}

/// Whether the same command has gone back since the last release, and has not reported success since.
fn is_retry(timeline: &Timeline, parent: &Write, write: &Write) -> bool {
    let is_release = |one: &Write| {
        timeline.parent(one).is_none_or(|parent| {
            let target = &one.directive.target;
            let has_abandoned = parent.line.contains(&target.digest)
                && !one.line.contains(&parent.directive.target.digest);
            parent.directive.target != *target && !has_abandoned
        })
    };
    let mut recent = timeline.ancestry(parent).take_while(|one| !is_release(one));
    recent.find(|one| one.purpose == write.purpose).is_some_and(|first| {
        !timeline.commands.iter().any(|one| {
            (one.purpose, one.exit) == (write.purpose, Exit::Ok)
                && (first.at..=write.decided).contains(&one.ended)
        })
    })
}

/// Whether a plain rollback succeeded without moving, although the fleet knows that its predecessor succeeded.
fn is_swallowed(timeline: &Timeline, command: &Command) -> bool {
    let Command { number, purpose, started, exit, .. } = *command;
    if exit != Exit::Ok || !matches!(purpose, Purpose::Back { from: None, .. }) {
        return false;
    }
    let last = timeline.commands.iter().rfind(|one| one.purpose == purpose && one.number < number);
    let is_known = |last: &Command| {
        last.exit == Exit::Ok
            && last.ended.plus(REPORT_LATENCY) <= started
            && timeline.is_calm(last.ended, started)
    };
    let has_moved =
        |write: &Write| write.writer == Writer::Command(number) && write.changes_version;
    last.is_none_or(is_known) && !timeline.writes.iter().any(has_moved)
}

/// A rollout that the Helm release started and no longer asks for, although a bridge could have withdrawn it.
fn unwanted(timeline: &Timeline, at: Time) -> Option<String> {
    let from = before(at, WITHDRAWAL_LATENCY);
    let after = |at| timeline.revisions.partition_point(|revision| revision.at <= at);
    let revisions = timeline.revisions.get(after(from).checked_sub(1)?..after(at))?;
    let channel = revisions.first()?.channel;
    let key_serial = timeline.at(at)?.key_serial;
    timeline.at(at)?.nodes.iter().filter(|node| node.has_bridge).find_map(|node| {
        let directive = node.directive(channel).filter(|one| one.rollout.is_some())?;
        let Directive { target, generation, .. } = directive;
        revisions.iter().all(|revision| revision.version != Some(target.digest)).then_some(())?;
        let steps = timeline.ancestry(timeline.write_of(directive)?);
        let start = steps.take_while(|one| one.directive.target == *target).last()?;
        let can_write = |fleet: &Snapshot, agent: &NodeState| {
            let stored = fleet.stored.records.get(channel);
            fleet.etcd == EtcdHealth::Healthy
                && agent.reaches_etcd
                && agent.key_serial == key_serial
                && agent.directive(channel) == Some(directive)
                && stored
                    .is_some_and(|one| (one.generation, one.target) == (*generation, target.digest))
        };
        // C6 forbids a change to a baseline that nobody supplies.
        let lacks_baseline = timeline.commands.iter().any(|one| {
            (one.purpose, one.agent, one.must_fetch) == (Purpose::Withdraw, node.process, true)
                && (one.started..one.ended.plus(DETECTION_LATENCY)).contains(&at)
        });
        // A new controller's record may come from a backup, so its bridge waits until it has heard from the fleet.
        let mut past = timeline.during(Time::ZERO, before(from, REDIAL_PERIOD)).iter();
        let is_new =
            !past.any(|fleet| fleet.node(node.process).is_some_and(|then| then.reaches_etcd));
        (start.purpose == Purpose::Apply
            && !is_new
            && !lacks_baseline
            && timeline.always(node.process, (from, at), can_write))
        .then(|| {
            format!(
                "the bridge at {} lets {} roll out on {channel}, which no object asks for",
                node.name, target.version
            )
        })
    })
}

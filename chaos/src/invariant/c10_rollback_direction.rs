//! C10: a rollback only moves to an earlier version in the channel's history, unless an operator names its
//! target, and a retry moves no further. A frozen channel can only roll back. A rollout that its source no
//! longer requests does not advance. A Helm rollback by one revision undoes that revision's release.
//!
//! That history (the "line") is the timeline's own [model](crate::timeline::Line).

use std::time::Duration;

use cairn_control::command::BRIDGE;
use cairn_control::startup::{FLEET_WAIT, PEER_WAIT};
use cairn_gossip::{Directive, Time};
use cairn_merkle::Digest;
use cairn_types::exit::Exit;

use super::Violation;
use crate::timeline::{
    Command, DETECTION_LATENCY, EtcdHealth, NodeState, Purpose, REPORT_LATENCY, Snapshot, Timeline,
    Write, Writer, before,
};

/// Maximum time for a bridge to withdraw a rollout: two polls (1 s each) and a proposal.
const WITHDRAWAL_LATENCY: Duration = Duration::from_millis(2_500);
/// The revisions that a write in flight may stem from.
const IN_FLIGHT_MAX: usize = 16;

/// Reports every invalid version change, every rollback mistaken for a retry, and the first orphaned rollout.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    let mut violate = |at, message| found.push(Violation { invariant: "C10", at, message });
    for write in &timeline.writes {
        let Some(parent) = timeline.parent(write) else { continue };
        if let Some(problem) = invalid_change(timeline, parent, write) {
            let (writer, Directive { channel, target, .. }) = (write.writer, &write.directive);
            let (from, to) = (&parent.directive.target.version, &target.version);
            violate(
                write.at,
                format!("{writer:?} moves {channel} from {from} to {to}, but {problem}"),
            );
        }
    }
    for command in timeline.commands.iter().filter(|one| is_mistaken_for_retry(timeline, one)) {
        violate(command.ended, format!("{command} without rolling back, but is not a retry"));
    }
    let checks = timeline.checks.iter().map(|check| check.at);
    let mut times = timeline.writes.iter().map(|write| write.decided_at).chain(checks);
    if let Some((at, problem)) = times.find_map(|at| Some((at, orphaned_rollout(timeline, at)?))) {
        violate(at, problem);
    }
    for index in 0..timeline.revisions.len() {
        ignored_rollback(timeline, index)
            .into_iter()
            .for_each(|(at, problem)| violate(at, problem));
    }
}

fn is_quarantined(directive: &Directive, version: &Digest) -> bool {
    directive.quarantined.iter().any(|one| one.version.digest == *version)
}

fn invalid_change(timeline: &Timeline, parent: &Write, write: &Write) -> Option<&'static str> {
    let (old, new) = (&parent.directive, &write.directive);
    let (previous, target) = (old.target.digest, new.target.digest);
    if previous == target {
        let step = |directive: &Directive| directive.rollout.as_ref().map(|rollout| rollout.step);
        return (old.freeze && step(old) != step(new)).then_some("its rollout is frozen");
    }
    let is_earlier = parent.line.contains(&target);
    let skips = parent.line.after(target).any(|one| *one != previous && !is_quarantined(old, one));
    let mut recent =
        timeline.revisions.iter().rev().skip_while(|one| one.at > write.at).take(IN_FLIGHT_MAX);
    let is_named = recent.any(|one| one.version == Some(target));
    Some(match write.purpose {
        _ if old.freeze && !is_earlier => "a frozen channel may only roll back",
        _ if is_earlier && new.writer == BRIDGE && new.rollout.is_some() => {
            "the rollback is staged"
        }
        Purpose::Apply if !is_named && (!is_earlier || skips) => {
            "no revision names that version, and it is not the last good one"
        }
        Purpose::Rollback { .. } | Purpose::Withdraw if !is_earlier => "the target is not older",
        Purpose::Rollback { .. } | Purpose::Withdraw if skips => "that skips a good version",
        Purpose::Rollback { from: Some(from), .. } if from != previous => {
            "--from names another version"
        }
        Purpose::Rollback { .. } if is_retry(timeline, parent, write) => {
            "it retries a rollback that is already committed"
        }
        Purpose::Withdraw if is_quarantined(new, &previous) => "a withdrawal must not quarantine",
        _ => return None,
    })
}

/// Whether the same command has already rolled back since the last release, without reporting success.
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
                && (first.at..=write.decided_at).contains(&one.ended)
        })
    })
}

/// Whether a plain rollback succeeded as a no-op, although the fleet knows that the previous one succeeded.
fn is_mistaken_for_retry(timeline: &Timeline, command: &Command) -> bool {
    let Command { number, purpose, started, exit, .. } = *command;
    if exit != Exit::Ok || !matches!(purpose, Purpose::Rollback { from: None, .. }) {
        return false;
    }
    let last = timeline.commands.iter().rfind(|one| one.purpose == purpose && one.number < number);
    let is_known = |last: &Command| {
        last.exit == Exit::Ok
            && last.ended.plus(REPORT_LATENCY) <= started
            && timeline.is_stable(last.ended, started)
    };
    let has_moved =
        |write: &Write| write.writer == Writer::Command(number) && write.changes_version;
    last.is_none_or(is_known) && !timeline.writes.iter().any(has_moved)
}

/// Finds a rollout that the Helm release no longer requests, and that a bridge could have withdrawn.
fn orphaned_rollout(timeline: &Timeline, at: Time) -> Option<String> {
    let from = before(at, WITHDRAWAL_LATENCY);
    let after = |at| timeline.revisions.partition_point(|revision| revision.at <= at);
    let revisions = timeline.revisions.get(after(from).checked_sub(1)?..after(at))?;
    let channel = revisions.first()?.channel;
    timeline.at(at)?.nodes.iter().find_map(|node| {
        let directive = node.directive(channel).filter(|one| one.rollout.is_some())?;
        let target = &directive.target;
        revisions.iter().all(|revision| revision.version != Some(target.digest)).then_some(())?;
        let is_due = release_of(timeline, directive)?.purpose == Purpose::Apply
            && could_write(timeline, node, directive, (from, at));
        is_due.then(|| {
            format!(
                "the bridge at {} lets {} roll out on {channel}, which no object requests",
                node.name, target.version
            )
        })
    })
}

/// Finds that the revision at `index` returns to the one before the last, and that the last one's release stays
/// live although a bridge could have rolled it back.
fn ignored_rollback(timeline: &Timeline, index: usize) -> Option<(Time, String)> {
    let [first, left, back] = timeline.revisions.get(index.checked_sub(2)?..=index)? else {
        return None;
    };
    let (named, at) = (back.version?, back.at.plus(WITHDRAWAL_LATENCY));
    let is_plain = [first, left, back].iter().all(|one| one.is_seen && !one.is_override);
    let is_latest = timeline.revisions.get(index + 1).is_none_or(|next| next.at > at);
    (is_plain && is_latest && first.version == back.version).then_some(())?;
    timeline.at(at)?.nodes.iter().find_map(|node| {
        let directive = node.directive(back.channel)?;
        let (live, release) = (&directive.target, release_of(timeline, directive)?);
        let line = &timeline.parent(release)?.line;
        let has_target = line.all().any(|one| !is_quarantined(directive, one));
        let is_due = left.version == Some(live.digest)
            && live.digest != named
            && release.purpose == Purpose::Apply
            && release.at >= left.at
            && !line.contains(&live.digest)
            && has_target
            && could_write(timeline, node, directive, (back.at, at));
        let problem = || {
            format!(
                "the bridge at {} leaves {} live after a Helm rollback",
                node.name, live.version
            )
        };
        is_due.then(|| (at, problem()))
    })
}

/// Returns the write that made the version of `directive` the target.
fn release_of<'a>(timeline: &'a Timeline, directive: &Directive) -> Option<&'a Write> {
    let steps = timeline.ancestry(timeline.write_of(directive)?);
    steps.take_while(|one| one.directive.target == directive.target).last()
}

/// Whether the node has a bridge that could have replaced `directive` throughout a period.
fn could_write(
    timeline: &Timeline,
    node: &NodeState,
    directive: &Directive,
    (from, at): (Time, Time),
) -> bool {
    let Directive { channel, target, generation, .. } = directive;
    let key_serial = timeline.at(at).map(|fleet| fleet.key_serial);
    let can_write = |fleet: &Snapshot, agent: &NodeState| {
        let stored = fleet.stored.records.get(channel.as_str());
        fleet.etcd == EtcdHealth::Healthy
            && agent.reaches_etcd
            && Some(agent.key_serial) == key_serial
            && agent.directive(channel) == Some(directive)
            && stored
                .is_some_and(|one| (one.generation, one.target) == (*generation, target.digest))
    };
    // C6 forbids a change to a version whose content is unavailable.
    let awaits_content = timeline.commands.iter().any(|one| {
        matches!(one.purpose, Purpose::Withdraw | Purpose::Apply)
            && (one.agent, one.must_fetch) == (node.process, true)
            && (one.started..one.ended.plus(DETECTION_LATENCY)).contains(&at)
    });
    // A new controller's record may come from a backup, so its bridge waits for a sync with the fleet. That wait
    // begins when it reads etcd, which it does after the wait for a first peer.
    let mut past = timeline.during(Time::ZERO, before(from, PEER_WAIT + FLEET_WAIT)).iter();
    node.has_bridge
        && past.any(|fleet| fleet.node(node.process).is_some_and(|then| then.reaches_etcd))
        && !awaits_content
        && timeline.always(node.process, (from, at), can_write)
}

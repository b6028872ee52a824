//! C10: a rollback only moves to an earlier version in the channel's history, unless an operator names its
//! target, and a retry moves no further. A frozen channel can only roll back. A rollout that its source no
//! longer requests does not advance. A Helm rollback by one revision undoes that revision's release, and no
//! chart brings back a version that the hosts have left.
//!
//! A command that would undo a rollback, a later release or a canary is refused unless its flags ask for that. A
//! command that undoes nothing is not refused.
//!
//! That history (the "line") is the timeline's own [model](crate::timeline::Line).

use std::time::Duration;

use cairn_control::command::{BRIDGE, ROLLOUT};
use cairn_control::startup::{FLEET_WAIT, PEER_WAIT};
use cairn_gossip::{Directive, Time};
use cairn_merkle::Digest;

use super::Violation;
use crate::timeline::{
    Arguments, Command, DETECTION_LATENCY, EtcdHealth, NodeState, Purpose, Snapshot, Timeline,
    Write, Writer, before,
};

/// Maximum time for a bridge to withdraw a rollout: two polls (1 s each) and a proposal.
const WITHDRAWAL_LATENCY: Duration = Duration::from_millis(2_500);
/// The revisions that a write in flight may stem from.
const IN_FLIGHT_MAX: usize = 16;
/// The versions of a line that every record must remember.
const REMEMBERED_MIN: usize = 8;

/// The answer that a command must get, and the reason.
enum Answer {
    Refuse(&'static str),
    Accept(&'static str),
}

/// Reports every invalid version change, every wrong or missing refusal, and the first orphaned rollout.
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
    for command in &timeline.commands {
        wrong_answer(timeline, command).into_iter().for_each(|one| violate(command.ended, one));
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
        return match () {
            () if step(old) == step(new) => None,
            () if old.freeze => Some("its rollout is frozen"),
            () => (new.writer == ROLLOUT).then_some("a repeated release must not move its rollout"),
        };
    }
    let is_earlier = parent.line.contains(&target);
    let skips = parent.line.after(target).any(|one| *one != previous && !is_quarantined(old, one));
    let mut recent =
        timeline.revisions.iter().rev().skip_while(|one| one.at > write.at).take(IN_FLIGHT_MAX);
    let is_pinned = recent.clone().any(|one| one.version == Some(target) && one.is_override);
    let is_named = recent.any(|one| one.version == Some(target));
    Some(match write.purpose {
        _ if old.freeze && !is_earlier => "a frozen channel may only roll back",
        _ if old.freeze && !new.freeze => "that ends the freeze",
        _ if is_earlier && new.writer == BRIDGE && new.rollout.is_some() => {
            "the rollback is staged"
        }
        Purpose::Apply if !is_named && (!is_earlier || skips) => {
            "no revision names that version, and it is not the last good one"
        }
        Purpose::Apply if !is_earlier && !is_pinned && is_left(timeline, parent, target) => {
            "the hosts have left that version"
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

/// Whether a version outside the line was the target before, other than in a rollout that has just ended as inconclusive.
fn is_left(timeline: &Timeline, parent: &Write, version: Digest) -> bool {
    let past = Vec::from_iter(timeline.ancestry(parent));
    let latest =
        past.array_windows().find(|[new, old]| new.directive.target != old.directive.target);
    let is_inconclusive = latest.is_some_and(|[new, old]| {
        matches!(new.writer, Writer::Controller(_))
            && old.directive.target.digest == version
            && !is_quarantined(&new.directive, &version)
    });
    !is_inconclusive && past.iter().any(|one| one.directive.target.digest == version)
}

/// Whether the same command has already rolled back since the last release.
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
    recent.any(|one| one.purpose == write.purpose)
}

/// Compares a command's refusal, or the lack of one, with the answer that is due on the record that it read.
fn wrong_answer(timeline: &Timeline, command: &Command) -> Option<String> {
    let attempt = command.attempt?;
    let base = timeline.writes.iter().find(|write| write.id == attempt.base)?;
    let (Arguments::Rollout { from, .. } | Arguments::Rollback { from, .. }) = attempt.arguments;
    // Another version in `--from` makes it a retry or a conflict, neither of which may write.
    from.is_none_or(|from| from == base.directive.target.digest).then_some(())?;
    let answer = match attempt.arguments {
        Arguments::Rollout { target, overrides, has_steps, .. } => {
            match rollout_answer(timeline, base, target, from.is_some(), overrides)? {
                // The steps may select no node.
                Answer::Accept(_) if has_steps => return None,
                answer => answer,
            }
        }
        Arguments::Rollback { to: Some(to), overrides, break_glass, .. } => {
            named_rollback_answer(base, to, overrides || break_glass)?
        }
        Arguments::Rollback { from: Some(_), .. } => {
            has_previous(base).then_some(Answer::Accept("--from names the live version"))?
        }
        Arguments::Rollback { .. } => plain_rollback_answer(timeline, base, command.purpose)?,
    };
    match (answer, attempt.is_refused) {
        (Answer::Refuse(why), false) => Some(format!("{command} and was not refused, but {why}")),
        (Answer::Accept(why), true) => Some(format!("{command} as a refusal, but {why}")),
        _ => None,
    }
}

fn rollout_answer(
    timeline: &Timeline,
    base: &Write,
    target: Digest,
    has_from: bool,
    overrides: bool,
) -> Option<Answer> {
    let current = &base.directive;
    let has_completed =
        |write: &Write| write.directive.channel == current.channel && write.line.contains(&target);
    Some(match () {
        () if current.freeze => return None,
        () if current.target.digest == target => {
            let is_paused = current.rollout.as_ref().is_some_and(|rollout| rollout.paused);
            (!is_paused).then_some(Answer::Accept("it repeats the latest release"))?
        }
        () if is_quarantined(current, &target) && !overrides => {
            Answer::Refuse("its version is quarantined")
        }
        () if has_from => Answer::Accept("--from names the live version"),
        () if remembered(base).any(|one| *one == target) => {
            Answer::Refuse("it would undo later releases")
        }
        () if !timeline.writes.iter().any(has_completed) => {
            Answer::Accept("its version has never completed a rollout")
        }
        () => return None,
    })
}

fn named_rollback_answer(base: &Write, to: Digest, overrides: bool) -> Option<Answer> {
    let current = &base.directive;
    let is_baseline = current.rollout.as_ref().is_some_and(|one| one.baseline.digest == to);
    Some(match () {
        () if current.target.digest == to => return None,
        () if is_quarantined(current, &to) && !overrides && !is_baseline => {
            Answer::Refuse("its target is quarantined")
        }
        () if current.freeze && !remembered(base).any(|one| *one == to) => return None,
        () => Answer::Accept("it names a version that may be live"),
    })
}

fn plain_rollback_answer(timeline: &Timeline, base: &Write, purpose: Purpose) -> Option<Answer> {
    for write in timeline.ancestry(base) {
        let (directive, parent) = (&write.directive, timeline.parent(write)?);
        let is_by_leader = matches!(write.writer, Writer::Controller(_));
        // A reapplied break-glass rollback follows two records, and a revocation hides the one that it replaces.
        if directive.previous.is_none() || is_by_leader && parent.directive.break_glass {
            return None;
        }
        if directive.target == parent.directive.target {
            continue;
        }
        let is_rollback =
            directive.writer != ROLLOUT && parent.line.contains(&directive.target.digest);
        return match is_rollback {
            false => has_previous(base).then_some(Answer::Accept("it is the first rollback")),
            true if write.purpose == purpose => {
                Some(Answer::Accept("it retries the last rollback"))
            }
            true => Some(Answer::Refuse("the last change was another rollback")),
        };
    }
    None
}

/// Returns the newest versions of the line after a write.
fn remembered(write: &Write) -> impl Iterator<Item = &Digest> {
    write.line.all().rev().take(REMEMBERED_MIN)
}

/// Whether a rollback has a version to return to.
fn has_previous(base: &Write) -> bool {
    let current = &base.directive;
    remembered(base).any(|one| *one != current.target.digest && !is_quarantined(current, one))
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

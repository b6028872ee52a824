//! C5: an acknowledged release, kill switch or revocation survives the loss of etcd. Once reported as
//! durable, it is in etcd and survives the loss of every disk. Durable kill switches are restored before any
//! version is served.
//!
//! A decision may be superseded by a later one. Revoking its signer ends it only with `--discard`, or if the
//! revocation's agent lacked it, and controllers re-sign the directives of `controller.key`. A change made after a
//! restore wins over the lost history on a returning host. A timed kill does not shorten an earlier one.

use std::time::Duration;

use cairn_gossip::{Directive, Time};
use cairn_merkle::Digest;
use cairn_types::durability::StateKind;

use super::Violation;
use crate::timeline::{
    DETECTION_LATENCY, Decision, EtcdHealth, KillRecord, Loss, Lost, NodeState, REPORT_LATENCY,
    Revocation, Snapshot, StatusCheck, Stored, Subject, Timeline, Writer, before,
};

/// Maximum recovery time of a connected fleet: a leader's lease or a periodic pass (5 s), joining (6 s) and a
/// report (3 s).
const RECOVERY_LATENCY: Duration = Duration::from_secs(14);
/// The error of a node's clock over the length of a timed kill.
const CLOCK_ERROR: Duration = Duration::from_secs(1);

/// Adds a violation for every decision that is lost, or is reported as durable too early.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    let mut violate = |at, message| found.push(Violation { invariant: "C5", at, message });
    for decision in &timeline.decisions {
        if let Some(at) = decision.durable_at.filter(|at| !was_stored(timeline, decision, *at)) {
            violate(
                at,
                format!("{:?} is reported as durable, but is not in etcd", decision.subject),
            );
        }
    }
    for expiry in timeline.kills.iter().filter(|one| one.is_expiry) {
        if let Some(KillRecord { at, subject, lasts, .. }) = shortened_kill(timeline, expiry) {
            let lasts = lasts.map_or("good".to_owned(), |lasts| format!("{lasts:?}"));
            let age = expiry.at.since(*at);
            violate(
                expiry.at,
                format!("{subject} was killed for {lasts}, but expires after {age:?}"),
            );
        }
    }
    for Revocation { at, lifted_kills, ended_channels } in &timeline.revocations {
        for id in lifted_kills {
            violate(*at, format!("a revocation without --discard lifts the kill {id:?}"));
        }
        for channel in ended_channels {
            violate(*at, format!("a revocation without --discard ends the record of {channel}"));
        }
    }
    for (index, loss) in timeline.losses.iter().enumerate() {
        let next = timeline.losses.get(index + 1).map_or(Time(u64::MAX), |next| next.at);
        let mut decisions = timeline.decisions.iter();
        if let Some((at, problem)) =
            decisions.find_map(|one| served_without_kill(timeline, one, loss, next))
        {
            violate(at, format!("after the loss of every disk, {problem}"));
        }
        let mut decisions = timeline.decisions.iter();
        if let Some((at, problem)) = decisions.find_map(|one| reverted_change(timeline, one, loss))
        {
            violate(at, format!("after a restore, {problem}"));
        }
        let times = timeline.checks.iter().map(|check| check.at);
        let mut times = times.filter(|at| (loss.at.plus(RECOVERY_LATENCY)..next).contains(at));
        // Later decisions hide a lost one, so the earliest moment is the strictest.
        let Some(at) = times.find(|at| has_recovered(timeline, *at)) else { continue };
        let storage = if matches!(loss.lost, Lost::Etcd) { "etcd" } else { "every disk" };
        let lost =
            timeline.decisions.iter().filter_map(|one| lost_decision(timeline, one, loss, at));
        for problem in lost.chain(unserved_version(timeline, loss, at)) {
            violate(at, format!("after the loss of {storage}, {problem}"));
        }
    }
    for check in &timeline.checks {
        if let Some(problem) = missing_countersignature(timeline, check.at)
            .or_else(|| unreported_missing_version(timeline, check))
        {
            return violate(check.at, problem);
        }
    }
}

/// Finds a kill that an expiry ends before its time, and that no unkill, revocation or loss had ended.
fn shortened_kill<'a>(timeline: &'a Timeline, expiry: &KillRecord) -> Option<&'a KillRecord> {
    let earlier =
        || timeline.kills.iter().filter(|one| one.subject == expiry.subject && one.at <= expiry.at);
    earlier().filter(|one| one.disables && expiry.predecessors.contains(&one.id)).find(|kill| {
        let is_early =
            kill.lasts.is_none_or(|lasts| expiry.at.since(kill.at) + CLOCK_ERROR < lasts);
        let mut successors =
            earlier().filter(|one| one.id == kill.id || one.predecessors.contains(&kill.id));
        is_early
            && successors.all(|one| match one.disables {
                true => one.revoked_at.is_none_or(|at| at > expiry.at),
                false => one.is_expiry,
            })
            && timeline.losses.iter().all(|loss| !(kill.at..=expiry.at).contains(&loss.at))
    })
}

/// Whether etcd had a decision at some moment until `at`, or a revocation or an unkill has ended it.
fn was_stored(timeline: &Timeline, decision: &Decision, at: Time) -> bool {
    let mut past = timeline.during(decision.decided_at, at).iter();
    past.any(|fleet| is_in_etcd(timeline, &fleet.stored, &decision.subject))
        || has_ended(timeline, decision, at)
}

/// Whether a controller has reached etcd and all nodes for long enough.
fn has_recovered(timeline: &Timeline, at: Time) -> bool {
    let from = before(at, RECOVERY_LATENCY);
    let is_healthy =
        |fleet: &Snapshot| fleet.partition.is_none() && fleet.etcd == EtcdHealth::Healthy;
    timeline.during(from, at).iter().all(is_healthy)
        && timeline.is_undisturbed(before(at, DETECTION_LATENCY), at)
        && stable_nodes(timeline, at).any(|node| node.is_controller)
}

/// Returns the nodes that ran throughout the recovery period ending at `at`.
fn stable_nodes(timeline: &Timeline, at: Time) -> impl Iterator<Item = &NodeState> {
    let nodes = timeline.at(at).into_iter().flat_map(|fleet| &fleet.nodes).map(AsRef::as_ref);
    nodes.filter(move |node: &&NodeState| {
        timeline.always(node.process, (before(at, RECOVERY_LATENCY), at), |_, _| true)
    })
}

/// Reports a node, or etcd, that is missing a decision that should have survived `loss`.
fn lost_decision(
    timeline: &Timeline,
    decision: &Decision,
    loss: &Loss,
    at: Time,
) -> Option<String> {
    let subject = &decision.subject;
    let then = timeline.at(before(loss.at, Duration::from_nanos(1)))?;
    let must_survive = match loss.lost {
        _ if decision.acknowledged_at >= loss.at => false,
        Lost::Etcd => stable_nodes(timeline, at).any(|survivor| {
            let mut nodes = then.nodes.iter();
            nodes.any(|node| node.id == survivor.id && has_decision(timeline, node, decision))
                && !timeline.is_restored(survivor.id, loss.at, at)
        }),
        Lost::Disks { .. } => is_archived(timeline, decision, loss),
    };
    if !must_survive || has_ended(timeline, decision, at) {
        return None;
    }
    if let Some(node) = stable_nodes(timeline, at).find(|node| !is_in_effect(node, subject)) {
        return Some(format!("{} is missing {subject:?}", node.name));
    }
    let is_stored = is_in_etcd(timeline, &timeline.at(at)?.stored, subject);
    (!is_stored).then(|| format!("etcd is missing {subject:?}"))
}

/// Whether a decision was in etcd at the time of `loss`, or was reported as durable with no etcd loss since.
fn is_archived(timeline: &Timeline, decision: &Decision, loss: &Loss) -> bool {
    let since = decision.decided_at..=loss.at;
    let is_etcd = |other: &Loss| matches!(other.lost, Lost::Etcd) && since.contains(&other.at);
    let is_reported = decision.durable_at.is_some_and(|durable| durable < loss.at)
        && !timeline.losses.iter().any(is_etcd);
    is_reported
        || timeline
            .at(loss.at)
            .is_some_and(|then| is_in_etcd(timeline, &then.stored, &decision.subject))
}

/// Finds a node that served without a durable kill switch between the loss of every disk and `until`.
fn served_without_kill(
    timeline: &Timeline,
    decision: &Decision,
    loss: &Loss,
    until: Time,
) -> Option<(Time, String)> {
    let (Subject::Kill { channel, rule, id }, Lost::Disks { spared_host, .. }) =
        (&decision.subject, &loss.lost)
    else {
        return None;
    };
    let until =
        before(timeline.kill_ended(id).unwrap_or(until).min(until), Duration::from_nanos(1));
    if decision.acknowledged_at >= loss.at
        || until < loss.at
        || !is_archived(timeline, decision, loss)
    {
        return None;
    }
    let serving = |node: &NodeState| node.served_channel(channel)?.serving;
    // Until etcd answers, a host that was switched off may be the only source. Its state precedes the kill.
    let mut outdated = None;
    timeline.during(loss.at, until).iter().find_map(|fleet| {
        let spared = fleet.nodes.iter().find(|node| Some(node.id) == *spared_host);
        let lacks_kill = spared.filter(|node| !node.disables(channel, rule));
        outdated = outdated.or(lacks_kill.and_then(|node| serving(node)));
        let node = fleet.nodes.iter().find(|node| {
            serving(node).is_some_and(|served| Some(served) != outdated)
                && !node.disables(channel, rule)
                && Some(node.id) != *spared_host
        })?;
        Some((fleet.at, format!("{} serves {channel} before it disables {rule}", node.name)))
    })
}

/// Finds a node on which a change made after a restore was overwritten by one made before it.
fn reverted_change(
    timeline: &Timeline,
    decision: &Decision,
    loss: &Loss,
) -> Option<(Time, String)> {
    let (Subject::Change { channel, .. }, Lost::Disks { spared_host: Some(_), .. }) =
        (&decision.subject, &loss.lost)
    else {
        return None;
    };
    (loss.at < decision.decided_at).then_some(())?;
    // The leader's steps date from the command that started their rollout.
    let made = |directive: &Directive| {
        let mut ancestry = timeline.ancestry(timeline.write_of(directive)?);
        Some(ancestry.find(|write| matches!(write.writer, Writer::Command(_)))?.at)
    };
    timeline.during(decision.decided_at, Time(u64::MAX)).windows(2).find_map(|pair| {
        pair[1].nodes.iter().find_map(|node| {
            let (old, new) =
                (pair[0].node(node.process)?.directive(channel)?, node.directive(channel)?);
            let is_undone = !std::ptr::eq(old, new)
                && made(old)? >= decision.decided_at
                && made(new)? < loss.at
                && !is_reapplied(timeline, old, pair[1].at)
                && !has_ended(timeline, decision, pair[1].at);
            let (name, version, subject) = (&node.name, &new.target.version, &decision.subject);
            is_undone.then(|| {
                (pair[1].at, format!("{name} reverts {subject:?} to the earlier {version}"))
            })
        })
    })
}

/// Whether the leader has at once repeated a break-glass rollback that was superseded `at` this time. Such a rollback
/// cannot see etcd, and this is how it wins over a release there.
fn is_reapplied(timeline: &Timeline, directive: &Directive, at: Time) -> bool {
    let soon = timeline.writes.iter().filter(|one| one.at < at.plus(RECOVERY_LATENCY));
    let mut plans =
        soon.filter_map(|one| Directive::decode(&one.directive.plan.as_ref()?.body).ok());
    directive.break_glass && plans.any(|plan| plan == *directive)
}

/// Whether a node has this decision or a successor, not merely another kill switch on the same rule.
fn has_decision(timeline: &Timeline, node: &NodeState, decision: &Decision) -> bool {
    match &decision.subject {
        Subject::Kill { id, .. } => successors(timeline, id).any(|id| node.kills.contains(id)),
        subject => is_in_effect(node, subject),
    }
}

fn is_in_effect(node: &NodeState, subject: &Subject) -> bool {
    match subject {
        Subject::Change { channel, generation } => {
            node.directive(channel).is_some_and(|known| known.generation >= *generation)
        }
        Subject::Kill { channel, rule, .. } => {
            node.served_channel(channel).is_none() || node.disables(channel, rule)
        }
        Subject::Revocation { serial } => node.key_serial >= *serial,
    }
}

fn is_in_etcd(timeline: &Timeline, stored: &Stored, subject: &Subject) -> bool {
    match subject {
        Subject::Change { channel, generation } => {
            stored.records.get(*channel).is_some_and(|record| record.generation >= *generation)
        }
        Subject::Kill { id, .. } => successors(timeline, id).any(|id| stored.kills.contains(id)),
        Subject::Revocation { serial } => stored.key_serial >= *serial,
    }
}

/// Returns the ids of a kill record and its causal successors.
fn successors<'a>(timeline: &'a Timeline, id: &'a Digest) -> impl Iterator<Item = &'a Digest> {
    timeline
        .kills
        .iter()
        .filter(|one| one.id == *id || one.predecessors.contains(id))
        .map(|one| &one.id)
}

/// Whether an operator has ended a decision by `at`: with an unkill, or by revoking a signer of it or of its
/// successor.
fn has_ended(timeline: &Timeline, decision: &Decision, at: Time) -> bool {
    match &decision.subject {
        Subject::Change { channel, .. } => {
            timeline.during(decision.decided_at, at).iter().any(|fleet| {
                fleet.stored.records.get(*channel).is_some_and(|record| record.is_revoked)
                    || fleet.nodes.iter().any(|node| node.channels[channel].is_revoked)
            })
        }
        Subject::Kill { id, .. } => timeline.kill_ended(id).is_some_and(|ended| ended <= at),
        Subject::Revocation { .. } => false,
    }
}

/// Finds a node that does not serve its desired version, although etcd had it when the disks were lost.
fn unserved_version(timeline: &Timeline, loss: &Loss, at: Time) -> Option<String> {
    let Lost::Disks { archived, .. } = &loss.lost else { return None };
    let then = &timeline.at(loss.at)?.stored;
    stable_nodes(timeline, at).find_map(|node| {
        then.records.iter().find_map(|(channel, record)| {
            let state = node.served_channel(channel).filter(|state| !state.is_revoked)?;
            let directive = state.directive.as_ref().filter(|one| one.rollout.is_none())?;
            // If the record's signer is revoked before any node has it again, a later release may reuse its generation.
            let is_due = !record.is_revoked
                && (directive.generation, directive.target.digest)
                    == (record.generation, record.target)
                && archived.contains(&record.target);
            (is_due && !node.serves(channel, &record.target)).then(|| {
                format!("{} does not serve {} on {channel}", node.name, directive.target.version)
            })
        })
    })
}

/// Finds a desired version missing from etcd for a recovery period, which `status` does not report.
fn unreported_missing_version(timeline: &Timeline, check: &StatusCheck) -> Option<String> {
    let period = before(check.at, RECOVERY_LATENCY)..=check.at;
    let mut unarchived =
        check.unarchived.iter().filter(|_| !check.pending.contains(&StateKind::Content));
    let digest = unarchived.find(|digest| {
        let mut recent = timeline.checks.iter().filter(|other| period.contains(&other.at));
        recent.all(|other| other.unarchived.contains(digest))
    })?;
    let agent = stable_nodes(timeline, check.at).find(|node| node.process == check.agent)?;
    // A restored etcd keeps an outdated record while the fleet's newer one is revoked.
    let mut directives = agent.channels.values().filter_map(|state| state.directive.as_ref());
    directives.find(|directive| directive.target.digest == *digest)?;
    timeline.is_stable(*period.start(), check.at).then_some(())?;
    has_recovered(timeline, check.at).then(|| {
        format!("{} does not report that the desired version {digest:?} is not in etcd", agent.name)
    })
}

/// Finds a controller that has a valid key but has not re-signed a record of the revoked `controller.key`.
fn missing_countersignature(timeline: &Timeline, at: Time) -> Option<String> {
    timeline.at(at)?.nodes.iter().find_map(|node| {
        let (channel, _) = node.channels.iter().find(|(channel, state)| {
            state.needs_countersignature
                && timeline.always(node.process, (before(at, REPORT_LATENCY), at), |_, then| {
                    then.has_controller_key && then.channels[*channel].needs_countersignature
                })
        })?;
        Some(format!("{} does not sign {channel} again with the new controller.key", node.name))
    })
}

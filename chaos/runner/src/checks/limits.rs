//! The known limits: the violations that the manual admits as exceptions to its guarantees.
//!
//! The checks report every violation, and only this table can keep one from failing a run. An entry describes
//! its situation by the games and the faults, in the terms of the guarantees.

use std::collections::BTreeSet;
use std::time::Duration;

use super::canary::{Rollout, Truth};
use super::findings::{CHANCE_MAX, DEADLINE, absence_ends, last_absence};
use super::sample::Sample;
use super::success::SLACK;
use crate::fault::Fault;
use crate::game::{Game, Harm, Kind, Source, Use};
use crate::record::{Command, Ending, GameRun, Outage, Record};
use crate::scenario::Action;
use crate::violation::{Finding, Limit};

/// The time after a restart in which an agent finds its fleet.
pub(super) const REJOIN: Duration = Duration::from_secs(8);

const SUCCESS: &str = "rollouts-reference.md#a-command-succeeds-but-a-game-lacks-the-change";
const CANARIES: &str = "guarantees.md#a-harmful-version-stops-at-its-canaries";
const PASSES: &str = "rollouts-reference.md#a-harmful-version-can-pass";
const FAILS: &str = "rollouts-reference.md#a-step-can-wait-or-a-good-version-can-fail";
const SILENT: &str = "rollouts-reference.md#silent-canaries";
const PENDING: &str = "rollouts-reference.md#pending-nodes-and-pinned-games";
const CRASHED: &str = "rollouts-reference.md#crashed-and-hung-games";
const DURABLE: &str = "guarantees.md#decisions-are-durable";
const VISIBLE: &str = "guarantees.md#problems-are-visible";
const GAMES: &str = "monitoring-reference.md#unreported-game-failures";

/// A violation, with the facts by which a limit is recognized.
#[derive(Clone, Copy)]
pub(super) enum Case<'a> {
    HarmPassed(&'a Rollout<'a>),
    FalseRollback(&'a Rollout<'a>),
    FalseHold(&'a Rollout<'a>),
    /// A command succeeded without this host.
    PassedOver(&'a Command, u8),
    Undone(&'a Command),
    /// A host does not follow this command at this time, and no finding says so.
    Behind(Option<&'a Command>, u8, Duration),
    UnreportedOutage(&'a Outage),
    /// The runs of a game on the live version, and on harmless ones.
    UnreportedCrashes(Game, Sample, Sample),
}

type Applies = fn(&Record, Case<'_>) -> bool;

/// The first entry that applies counts.
pub(super) static LIMITS: [(Limit, Applies); 14] = [
    (
        Limit::new("late-harm", CANARIES, "No canary sees harm that begins after the bake time"),
        |_, case| matches!(case, Case::HarmPassed(rollout) if rollout.is_harm_late()),
    ),
    (
        Limit::new("jobs", GAMES, "Jobs are judged only by their"),
        |_, case| matches!(case, Case::HarmPassed(rollout) if rollout.has_harmed_only_jobs()),
    ),
    (
        Limit::new(
            "small-sample",
            CANARIES,
            "A version that crashes or hangs only some runs can pass by chance",
        ),
        is_small_sample,
    ),
    (
        Limit::new("probed-matches", PASSES, "A probe cannot tell the end of a match from a crash"),
        is_probed_match,
    ),
    (
        Limit::new("young-baseline", FAILS, "end by a signal, hold a step"),
        |record, case| matches!(case, Case::FalseHold(rollout) if has_young_baseline(record, rollout)),
    ),
    (
        Limit::new("lost-canary", SILENT, "The loss of a canary host rolls back"),
        |_, case| matches!(case, Case::FalseRollback(rollout) if rollout.truth() == Truth::LostCanary),
    ),
    (
        Limit::new("past-grace", CANARIES, "a deploy that outlasts `health_grace`"),
        |_, case| matches!(case, Case::FalseRollback(rollout) if rollout.truth() == Truth::PastGrace),
    ),
    (
        Limit::new("busy-canary", PENDING, "More of them hold the step"),
        |_, case| matches!(case, Case::FalseHold(rollout) if rollout.has_busy_canary()),
    ),
    (
        Limit::new("harmful-baseline", CRASHED, "A server that an earlier version has left down"),
        |_, case| matches!(case, Case::FalseHold(rollout) | Case::FalseRollback(rollout) if rollout.has_harmful_baseline()),
    ),
    (
        Limit::new(
            "stopped-agent",
            SUCCESS,
            "Commands do not name a stopped agent that knew of no running game",
        ),
        is_stopped_agent,
    ),
    (
        Limit::new("not-durable", DURABLE, "is lost if every pod ends before a controller returns"),
        |record, case| matches!(case, Case::Undone(command) | Case::Behind(Some(command), ..) if has_lost_every_copy(record, command)),
    ),
    (
        Limit::new("silent-pod", VISIBLE, "A sidecar that is cut off looks like a deleted pod"),
        is_silent_pod,
    ),
    (
        Limit::new("restarted-agent", GAMES, "A restarted agent does not know of games"),
        has_ended_before_agent,
    ),
    (Limit::new("shared-name", GAMES, "give it its own `CAIRN_PROGRAM`"), has_shared_name),
];

impl Case<'_> {
    pub(super) fn limit(self, record: &Record) -> Option<&'static Limit> {
        LIMITS.iter().find(|(_, applies)| applies(record, self)).map(|(limit, _)| limit)
    }

    pub(super) fn finding(self, record: &Record, code: &str, message: String) -> Finding {
        Finding { limit: self.limit(record), ..Finding::new(code, message) }
    }
}

/// Returns the match with which a game ends. Every server of a pod ends with the pod's.
fn ends_with(record: &Record, game: Game) -> Option<Game> {
    let first_of_pod =
        record.games.iter().find(|run| record.layout.is_pod(run.place.host) && run.place.game == 0);
    let mut games = [game].into_iter().chain(first_of_pod.map(|run| run.game));
    games.find(|other| other.kind == Kind::Match && game.kind != Kind::Job)
}

/// A probe shows only harm that cuts every match well short of the usual length, so there must be such a length.
fn is_probed_match(record: &Record, case: Case<'_>) -> bool {
    let probed =
        |game: Game| if game.reads == Source::Files { ends_with(record, game) } else { None };
    let is_irregular = |game| probed(game).is_some_and(|game| game.varied || game.warm);
    match case {
        Case::HarmPassed(rollout) => {
            rollout.truth() == Truth::Harmful
                && rollout.clearly_harmed().all(|game| {
                    is_irregular(game) || probed(game).is_some() && rollout.version.share < 100
                })
        }
        Case::FalseHold(_) | Case::FalseRollback(_) => {
            record.games.iter().any(|run| is_irregular(run.game))
        }
        Case::UnreportedCrashes(game, ..) => probed(game).is_some(),
        Case::UnreportedOutage(outage) => {
            let matches = record.games.iter().filter(|run| run.game.kind == Kind::Match);
            let shortest = matches.filter_map(|run| run.fate.lasts).min().unwrap_or_default();
            let used = runs_of(record, outage).filter_map(|run| run.uses.last()).last();
            probed(outage.game).is_some()
                && used.is_some_and(|(_, Use { version, .. })| {
                    version.harm != Some(Harm::Hang) && version.after * 2 > shortest
                })
        }
        _ => false,
    }
}

/// Whether probed matches end within the bake time, and had not done so repeatedly in each
/// place on the baseline when the step stalled.
fn has_young_baseline(record: &Record, rollout: &Rollout<'_>) -> bool {
    let Rollout { command, staged, .. } = rollout;
    let uses = record.games.iter().filter_map(|run| run.last_use(command.began));
    let baseline = uses.max_by_key(|(since, _)| *since).map(|(_, what)| what.version);
    let unclear = record.games.iter().filter(|GameRun { game, .. }| {
        game.reads == Source::Files && ends_with(record, *game).is_some()
    });
    let endings = unclear.clone().filter(|run| {
        run.ended
            .is_some_and(|(at, how)| how != Ending::Restarted && at + staged.bake < command.ended)
            && run.uses.last().map(|(_, what)| what.version) == baseline
    });
    let servers = record.games.iter().filter(|run| run.game.kind != Kind::Job);
    unclear.clone().any(|run| run.played_until() - run.started < staged.bake)
        && endings.count() < 2 * BTreeSet::from_iter(servers.map(|run| run.place)).len()
}

fn is_small_sample(record: &Record, case: Case<'_>) -> bool {
    match case {
        Case::HarmPassed(rollout) => {
            let spares_some = rollout.version.share < 100
                || record.games.iter().any(|run| run.game.varied || run.game.warm);
            spares_some && rollout.clearly_harmed().next().is_none()
        }
        Case::UnreportedCrashes(_, live, baseline) => {
            let spares_none = live.clean == 0 && live.crashed > 5;
            !spares_none && live.chance(baseline) >= CHANCE_MAX
        }
        _ => false,
    }
}

fn is_stopped_agent(record: &Record, case: Case<'_>) -> bool {
    let (host, at) = match case {
        Case::PassedOver(command, host) => (host, command.ended),
        Case::Behind(_, host, at) => (host, at),
        _ => return false,
    };
    let from = at.saturating_sub(REJOIN);
    let to = at + SLACK;
    let had_no_game = |stopped: Duration| {
        let mut runs = record.games.iter().filter(|run| run.place.host == host);
        !runs.any(|run| run.started + SLACK <= stopped && stopped + SLACK < run.played_until())
    };
    record.faults.iter().filter(|fault| fault.hosts.contains(&host)).any(|fault| {
        match fault.action {
            Action::Stop { .. } => fault.overlaps(from, to) && had_no_game(fault.from),
            _ if matches!(case, Case::Behind(..)) => false,
            // The agent runs normally between the backup and the restore.
            Action::Restore { .. } => [fault.from, fault.to]
                .iter()
                .any(|at| (from..=to + SLACK).contains(at) && had_no_game(*at)),
            // The games have ended first.
            Action::Reboot { .. } | Action::ScaleIn { .. } => fault.overlaps(from, to),
            _ => false,
        }
    })
}

/// Whether a command said that its decision is not durable, and every pod that had it ended before the
/// controller was back.
pub(super) fn has_lost_every_copy(record: &Record, command: &Command) -> bool {
    let holders = record.games.iter().filter(|run| run.started <= command.ended);
    let holders = BTreeSet::from_iter(holders.map(|run| &run.node));
    let outlasts_them = |fault: &Fault| {
        let is_reached = |host| record.paths([fault]).connect(command.host, host);
        let mut runs = record
            .games
            .iter()
            .filter(|run| holders.contains(&run.node) && is_reached(run.place.host));
        (fault.disables(0) || !is_reached(0))
            && runs.all(|run| run.ended.is_some_and(|(at, _)| at < fault.to.saturating_add(REJOIN)))
    };
    let mut faults =
        record.faults.iter().filter(|fault| fault.overlaps(command.began, command.ended));
    record.layout.is_pod(command.host)
        && command.output.contains("not durable")
        && faults.any(outlasts_them)
}

/// A deleted pod may be a finding only up to the deadline, so one of several that is silent for longer is none.
fn is_silent_pod(record: &Record, case: Case<'_>) -> bool {
    let (host, at) = match case {
        Case::PassedOver(command, host) => (host, command.ended),
        Case::Behind(_, host, at) => (host, at),
        _ => return false,
    };
    let silences = |fault: &Fault, pod| {
        record.takes_down(fault, pod) && !matches!(fault.action, Action::Fill { .. })
    };
    let faults = || record.faults_in(at, at);
    let mut pods = record.layout.controllers()..record.layout.hosts;
    // A controller stores no names of sidecars, so one that has started during the silence has never heard of it.
    let is_forgotten = |fault: &Fault| {
        let has_started =
            |one| absence_ends(record, one).any(|end| (fault.from..=at).contains(&end));
        fault.to.min(at) >= fault.from + DEADLINE
            || (0..record.layout.controllers()).all(has_started)
    };
    record.layout.is_pod(host)
        && faults().any(|fault| silences(fault, host) && is_forgotten(fault))
        && pods.any(|pod| !faults().any(|fault| silences(fault, pod)))
}

fn runs_of<'a>(record: &'a Record, outage: &'a Outage) -> impl Iterator<Item = &'a GameRun> {
    record.games.iter().filter(|run| run.place == outage.place)
}

fn has_ended_before_agent(record: &Record, case: Case<'_>) -> bool {
    let Case::UnreportedOutage(outage) = case else { return false };
    let restarted = last_absence(record, outage.place.host);
    outage.game.reads == Source::Sdk
        && runs_of(record, outage)
            .all(|run| run.ended.is_some_and(|(at, _)| at <= restarted + SLACK))
}

/// Whether the game is one of several processes of a program that also plays matches, where one fewer is normal.
fn has_shared_name(record: &Record, case: Case<'_>) -> bool {
    let Case::UnreportedOutage(outage) = case else { return false };
    let outages = record.outages();
    let plays_on = |GameRun { game, place, .. }: &GameRun| {
        (!(game.named || outage.game.named) || game.table == outage.game.table)
            && (game.reads, game.kind, place.host) == (Source::Sdk, Kind::Match, outage.place.host)
            && !outages.iter().any(|other| other.place == *place && other.to == Duration::MAX)
    };
    let is_hung = runs_of(record, outage)
        .any(|run| run.ended.is_none() && matches!(run.harmed, Some((_, Harm::Hang))));
    outage.game.reads == Source::Sdk && !is_hung && record.games.iter().any(plays_on)
}

//! C1, C5 and C10: after exit code 0 the games do what the command named, and keep doing so.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_harness::exit;

use crate::game::{Source, Use, Version};
use crate::outcome::Finding;
use crate::record::{Command, Ending, Fault, GameRun, Intent, RECOVERY, Record};
use crate::rollout::{EndState, Rollout};
use crate::scenario::Action;

/// The time after a command in which a game reaches its next frame, or a restarted server loads its file.
pub(crate) const SLACK: Duration = Duration::from_secs(3);

/// The time after a graceful restart within which commands count an agent again.
const REJOIN: Duration = Duration::from_secs(8);

/// The game state that a command requires.
#[derive(Clone, Copy, Debug)]
enum Goal {
    Value(u32),
    Disabled(bool),
}

impl Goal {
    /// Returns the goal that a command has reported as reached.
    fn of(command: &Command) -> Option<Goal> {
        match command.intent {
            _ if command.exit != Some(exit::OK) => None,
            Intent::Release { version, .. } => Some(Goal::Value(version.value)),
            Intent::Back { .. } => command.named.map(Goal::Value),
            Intent::Switch { is_disabled } => Some(Goal::Disabled(is_disabled)),
            Intent::Revoke | Intent::AddKeys => None,
        }
    }

    /// Describes a game's use, unless it agrees with this goal.
    fn mismatch(self, run: &GameRun, Use { version, is_disabled }: Use) -> Option<String> {
        let what = match self {
            Goal::Value(value) if version.value != value => format!("uses {version}"),
            Goal::Disabled(wanted) if run.game.reads == Source::Sdk && is_disabled != wanted => {
                format!("has the rule {}", if is_disabled { "disabled" } else { "enabled" })
            }
            _ => return None,
        };
        Some(format!("{} ({}) {what}", run.place, run.node))
    }
}

/// Checks every command, and that every game up to `now` could use its rules.
pub(crate) fn check(record: &Record, now: Duration) -> Vec<Finding> {
    let mut found = Vec::new();
    for (index, command) in record.commands.iter().enumerate() {
        let earlier = &record.commands[..index];
        found.extend(false_success(record, command));
        found.extend(wrong_target(earlier, command));
        found.extend(revoked_key_accepted(record, earlier, command));
        found.extend(needless_failure(record, command));
    }
    for run in record.games.iter().filter(|run| run.harmed.is_none()) {
        if let Some((at, Ending::Died)) = run.ended {
            let message = format!("{} could not use its rules at {at:.1?}", run.place);
            found.push(Finding::new("requests", message));
        }
        let served = run.uses.first().map(|(at, _)| *at).or(run.ended.map(|(at, _)| at));
        let until = served.unwrap_or(now);
        if until > run.started + RECOVERY
            && record.faults_in(until.saturating_sub(REJOIN), until).count() == 0
        {
            let message =
                format!("{} had no rules from {:.1?} to {until:.1?}", run.place, run.started);
            found.push(Finding::new("requests", message));
        }
    }
    found
}

fn false_success(record: &Record, command: &Command) -> Option<Finding> {
    let goal = Goal::of(command)?;
    let (ended, at) = (command.ended, command.ended + SLACK);
    let faults = || record.faults_in(command.began, at);
    let is_excused = |run: &GameRun| {
        let host = run.place.host;
        // A command must not pass over a healthy host, even if it names it.
        let explains = |fault: &Fault| match fault.action {
            _ if record.takes_down(fault, host) => true,
            Action::HangDisk { .. } => fault.hosts.contains(&host),
            Action::Isolate { .. } | Action::Mute { .. } => fault.hosts.contains(&command.host),
            _ => false,
        };
        // `agents of CHANNEL` stands for all pods.
        let is_listed = command.exceptions.contains(&run.node)
            || record.layout.is_pod(host) && command.exceptions.contains("agents");
        is_listed && faults().any(explains)
            || record.is_written_off(host, ended)
            || faults().any(|fault| fault.hosts.contains(&host) && hides(fault, ended))
    };
    let runs = record.games.iter().filter(|run| run.played_until() > at || run.started > ended);
    let mut wrong = runs.filter_map(|run| Some((run, goal.mismatch(run, run.last_use(at)?.1)?)));
    let is_any_wrong = wrong.clone().next().is_some();
    if let Some((_, mismatch)) = wrong.find(|(run, _)| !is_excused(run)) {
        let message = format!("{command} exited with 0, but {mismatch}");
        return Some(Finding::new("C1.wrong_value", message));
    }
    let layout = record.layout;
    let is_listed = |host| command.exceptions.contains(&format!("host-{host}"));
    let has_reached_none = (layout.controllers()..layout.hosts).all(is_listed);
    (is_any_wrong && has_reached_none).then(|| {
        let message = format!("{command} exited with 0, although it reached no game host");
        Finding::new("C1.no_game_host", message)
    })
}

/// Whether a fault excuses a host that a command did not name when it `ended`: its agent had left gracefully, or
/// its file was being edited.
fn hides(fault: &Fault, ended: Duration) -> bool {
    let (from, to) = (ended.saturating_sub(REJOIN), ended + SLACK);
    match fault.action {
        // The agent runs normally between the two ends of these.
        Action::Edit { .. } | Action::Restore { .. } => {
            [fault.from, fault.to].iter().any(|at| (from..=to + SLACK).contains(at))
        }
        Action::Reboot { .. } | Action::ScaleIn { .. } | Action::Upgrade { .. } => {
            fault.overlaps(from, to)
        }
        _ => false,
    }
}

/// A rollback goes to the last earlier version that went live and was not rolled back. A version whose command
/// has an unknown result may be the target, and may be skipped.
fn wrong_target(earlier: &[Command], command: &Command) -> Option<Finding> {
    let (&Intent::Back { from, .. }, Some(Goal::Value(target))) =
        (&command.intent, Goal::of(command))
    else {
        return None;
    };
    // Each of these returns the exit codes of the commands that match.
    let releases = |value| {
        let is_release = move |one: &&Command| matches!(one.intent, Intent::Release { version, .. } if version.value == value);
        earlier.iter().filter(is_release).filter_map(|one| one.exit)
    };
    let rollbacks = |value| {
        let is_rollback =
            move |one: &&Command| matches!(one.intent, Intent::Back { from, .. } if from == value);
        earlier.iter().filter(is_rollback).filter_map(|one| one.exit)
    };
    let is_on_line =
        |value| releases(value).any(|exit| exit == exit::OK) && rollbacks(value).next().is_none();
    let is_abandoned = rollbacks(target).any(|exit| exit == exit::OK)
        || earlier.iter().filter_map(Rollout::of).any(|rollout| {
            rollout.reported == EndState::RolledBack
                && Version::value_of(&rollout.version) == Some(target)
        });
    (target >= from || is_abandoned || (target + 1..from).any(is_on_line)).then(|| {
        let message = format!("{command} went to {}", Version::harmless(target));
        Finding::new("C10.wrong_target", message)
    })
}

fn revoked_key_accepted(
    record: &Record,
    earlier: &[Command],
    command: &Command,
) -> Option<Finding> {
    let Intent::Release { version, needs_revoked_key: true, .. } = command.intent else {
        return None;
    };
    let is_revocation = |one: &&Command| matches!(one.intent, Intent::Revoke);
    let revocation = earlier.iter().find(is_revocation).filter(|one| one.exit == Some(exit::OK))?;
    // A controller that was out of reach may not have the key list yet.
    let mut faults = record.faults_in(revocation.began, command.ended);
    if faults.any(|fault| fault.hosts.iter().any(|host| record.layout.is_controller(*host))) {
        return None;
    }
    let is_used = record.games.iter().any(|run| run.first_use_of(version.value).is_some());
    let is_accepted = matches!(command.exit, Some(exit::OK | exit::ROLLED_BACK | exit::TIMEOUT));
    (is_used || is_accepted).then(|| {
        let message = format!("{command} depends on a revoked key, but was not refused");
        Finding::new("C5.revoked_key", message)
    })
}

/// Staged rollouts have their own check, and commands with old keys may be refused.
fn needless_failure(record: &Record, command: &Command) -> Option<Finding> {
    let may_fail = match &command.intent {
        Intent::Release { staged, needs_revoked_key, .. } => staged.is_some() || *needs_revoked_key,
        Intent::AddKeys => true,
        // The rule may not have been disabled.
        Intent::Switch { is_disabled: false } => command.exit == Some(exit::USAGE),
        _ => false,
    };
    let has_failed = command.exit.is_some_and(|exit| exit != exit::OK);
    let is_healthy = match command.intent {
        // Harmed games are the reason for a rollback, and no excuse.
        Intent::Back { .. } => record.faults_in(command.began, command.ended).count() == 0,
        _ => record.is_calm(command.began, command.ended),
    };
    (has_failed && !may_fail && is_healthy).then(|| {
        Finding::new("requests", format!("{command} failed without a fault: {}", command.output))
    })
}

/// Returns the value that the commands so far ask for, and the time since which they have. `None` if a command
/// is running, or the result of the last one is unknown.
pub(crate) fn intended_value(record: &Record) -> Option<(u32, Duration)> {
    let changes = record.commands.iter().rev().filter(|command| {
        matches!(command.intent, Intent::Release { .. } | Intent::Back { .. })
            && command.exit != Some(exit::USAGE)
    });
    let since = changes.clone().next().map_or(Duration::ZERO, |command| command.ended);
    for command in changes {
        let is_used = |value| record.games.iter().any(|run| run.first_use_of(value).is_some());
        match (&command.intent, command.exit?, Goal::of(command)) {
            _ if has_lost_every_copy(record, command) => return None,
            (_, _, Some(Goal::Value(value))) => return Some((value, since)),
            (Intent::Release { staged: Some(_), .. }, exit::ROLLED_BACK, _) => {}
            (Intent::Release { version, staged: None, .. }, exit::TIMEOUT, _)
                if is_used(version.value) =>
            {
                return Some((version.value, since));
            }
            _ => return None,
        }
    }
    Some((0, since))
}

/// Whether a command said that its decision is not durable, and every pod that had it ended before the
/// controller was back. C5 promises nothing then.
fn has_lost_every_copy(record: &Record, command: &Command) -> bool {
    let holders = record.games.iter().filter(|run| run.started <= command.ended);
    let holders = BTreeSet::from_iter(holders.map(|run| &run.node));
    let outlasts_them = |fault: &Fault| {
        let mut runs = record.games.iter().filter(|run| holders.contains(&run.node));
        runs.all(|run| run.ended.is_some_and(|(at, _)| at < fault.to.saturating_add(REJOIN)))
    };
    let mut faults = record.faults.iter().filter(|one| one.overlaps(command.began, command.ended));
    record.layout.is_pod(command.host)
        && command.output.contains("not durable")
        && faults.any(|fault| record.takes_down(fault, 0) && outlasts_them(fault))
}

/// Checks that the games follow the last decisions at `now`, when all faults are over.
pub(crate) fn check_lasting(record: &Record, now: Duration) -> Vec<Finding> {
    // A break-glass rollback or a kill wins over a later command that could not see it.
    let may_be_overruled = |is_winner: fn(&Intent) -> bool, since: Duration| {
        record.commands.iter().any(|one| {
            is_winner(&one.intent)
                && one.ended < since
                && record.faults_in(one.began, one.ended).next().is_some()
        })
    };
    let value = intended_value(record).filter(|(_, since)| {
        !may_be_overruled(|intent| matches!(intent, Intent::Back { break_glass: true, .. }), *since)
    });
    let switch = record.commands.iter().rfind(|one| matches!(one.intent, Intent::Switch { .. }));
    let switch = switch.filter(|one| !has_lost_every_copy(record, one)).filter(|one| {
        !may_be_overruled(
            |intent| matches!(intent, Intent::Switch { is_disabled: true }),
            one.ended,
        )
    });
    let goals = [value.map(|(value, _)| Goal::Value(value)), switch.and_then(Goal::of)];
    let playing = record.games.iter().filter(|run| run.played_until() > now);
    let undone = goals.into_iter().flatten().filter_map(|goal| {
        let mismatch = playing.clone().find_map(|run| goal.mismatch(run, run.last_use(now)?.1))?;
        let message = format!("after healing, {mismatch}, against the last successful command");
        Some(Finding::new("C5.undone", message))
    });
    undone.collect()
}

//! C1, C5 and C10: after exit code 0 the games do what the command named, and keep doing so. No command undoes another
//! by mistake.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_harness::exit;

use super::findings::{DEADLINE, last_absence};
use super::limits::{Case, REJOIN, has_lost_every_copy};
use super::{Coverage, Judged};
use crate::fault::Fault;
use crate::game::{Kind, Source, Use, Version};
use crate::record::{Command, Ending, GameRun, Intent, RECOVERY, Record, words};
use crate::rollout::Rollout;
use crate::scenario::{Action, EndState};
use crate::violation::Finding;

/// The time after a command in which a game reaches its next frame, or a restarted server loads its file.
pub(crate) const SLACK: Duration = Duration::from_secs(3);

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
            Intent::Revoke | Intent::AddKeys | Intent::Mistake(_) => None,
        }
    }

    /// Describes a game's use, unless it agrees with this goal.
    fn mismatch(self, run: &GameRun, Use { version, is_disabled, is_idle }: Use) -> Option<String> {
        let what = match self {
            Goal::Value(value) if version.value != value => format!("uses {version}"),
            Goal::Disabled(wanted)
                if run.game.reads == Source::Sdk && !is_idle && is_disabled != wanted =>
            {
                format!("has the rule {}", if is_disabled { "disabled" } else { "enabled" })
            }
            _ => return None,
        };
        Some(format!("{} ({}) {what}", run.place, run.node))
    }
}

/// Checks every command, and that every game up to `now` could use its rules.
pub(crate) fn check(record: &Record, now: Duration, coverage: &mut Coverage) -> Vec<Finding> {
    let mut found = Vec::new();
    for (index, command) in record.commands.iter().enumerate() {
        let earlier = &record.commands[..index];
        found.extend(false_success(record, command));
        found.extend(wrong_target(record, earlier, command));
        let judged = match command.intent {
            Intent::Release { needs_revoked_key: true, version, .. } => {
                revoked_key_accepted(record, earlier, command, version)
            }
            Intent::Mistake(_) => accepted_mistake(record, command),
            // These have their own check.
            Intent::Release { staged: Some(_), .. } => continue,
            _ => needless_failure(record, earlier, command),
        };
        coverage.command_count += 1;
        match judged {
            Ok(violation) => found.extend(violation),
            Err(reason) => coverage.unjudged_commands.push(format!("{command} {reason}")),
        }
    }
    for run in record.games.iter().filter(|run| run.harmed.is_none()) {
        if let Some((at, Ending::Died)) = run.ended {
            let message = format!("{} could not use its rules at {at:.1?}", run.place);
            found.push(Finding::new("requests", message));
        }
        let served = run.uses.first().map(|(at, _)| *at).or(run.ended.map(|(at, _)| at));
        let until = served.unwrap_or(now);
        let touches = |fault: &Fault| {
            let own = run.place.host;
            // A new pod knows only its seed, so a path through other nodes does not help it.
            let lacks_seed = record.layout.is_pod(own) && fault.loss(own, 0) == 100;
            let mut needed = (0..record.layout.controllers()).chain([own]);
            lacks_seed || needed.any(|host| record.touches(fault, host))
        };
        if until > run.started + RECOVERY + record.transfer_time {
            let message =
                format!("{} had no rules from {:.1?} to {until:.1?}", run.place, run.started);
            match record.faults_in(until.saturating_sub(REJOIN), until).any(touches) {
                true => coverage.unjudged_games.push(format!("{message}, during a fault")),
                false => found.push(Finding::new("requests", message)),
            }
        }
    }
    found
}

fn false_success(record: &Record, command: &Command) -> Vec<Finding> {
    let Some(goal) = Goal::of(command) else { return Vec::new() };
    let (ended, at) = (command.ended, command.ended + SLACK);
    let faults = || record.faults_in(command.began, at);
    // A command must not pass over a healthy host, even if it names it.
    let is_rightly_listed = |run: &GameRun| {
        let host = run.place.host;
        let halts = |fault: &Fault| {
            matches!(
                fault.action,
                Action::HangDisk { .. }
                    | Action::Stop { .. }
                    | Action::Restore { .. }
                    | Action::Upgrade { .. }
            ) && fault.hosts.contains(&host)
        };
        // `agents of CHANNEL` stands for all pods.
        let is_listed = command.exceptions.contains(&run.node)
            || record.layout.is_pod(host) && command.exceptions.contains("agents");
        // Only its last report tells of the games beside an agent that was killed.
        let is_known = |end: &Fault| {
            matches!(end.action, Action::Stop { .. })
                || run.game.reads == Source::Sdk && run.started + REJOIN <= end.from
        };
        let end = record.closed_port(host, command.host, at).filter(|_| command.is_emergency());
        let is_stranded = end.is_some_and(|end| end.from + SLACK <= ended && is_known(end));
        is_listed
            && !is_stranded
            && (faults().any(|fault| fault.disables(host) || halts(fault))
                || !record.paths(faults()).connect(command.host, host))
    };
    // An edit as the command ends changes the game after the command's effect.
    let is_edited = |run: &GameRun| {
        run.first_use_of(Version::EDITED.value).is_some_and(|since| since + SLACK >= ended)
    };
    // By C11, Cairn knows of a game that has hung for a minute beside its agent. It evaluates no killed rule.
    let is_stuck = |run: &GameRun| {
        let since = run.hung_since(ended).map(|at| at.max(last_absence(record, run.place.host)));
        matches!(command.intent, Intent::Back { .. })
            && run.game.kind != Kind::Job
            && since.is_some_and(|since| command.began.saturating_sub(since) >= DEADLINE)
    };
    let runs = record.games.iter();
    let runs = runs.filter(|run| run.played_until() > at || run.started > ended || is_stuck(run));
    let mut wrong = runs.filter_map(|run| Some((run, goal.mismatch(run, run.last_use(at)?.1)?)));
    let mut found = Vec::<Finding>::new();
    for (run, mismatch) in
        wrong.clone().filter(|(run, _)| !is_rightly_listed(run) && !is_edited(run))
    {
        let message = format!("{command} exited with 0, but {mismatch}");
        let new =
            Case::PassedOver(command, run.place.host).finding(record, "C1.wrong_value", message);
        if found.iter().all(|earlier| earlier.limit != new.limit) {
            found.push(new);
        }
    }
    let layout = record.layout;
    // A graceful stop may be a scale to zero.
    let is_stopped = |host| {
        faults()
            .any(|fault| matches!(fault.action, Action::Stop { .. }) && fault.hosts.contains(&host))
    };
    let is_listed =
        |host| command.exceptions.contains(&format!("host-{host}")) && !is_stopped(host);
    if wrong.next().is_some() && (layout.controllers()..layout.hosts).all(is_listed) {
        let message = format!("{command} exited with 0, although it reached no game host");
        found.push(Finding::new("C1.no_game_host", message));
    }
    found
}

/// A rollback goes to the last earlier version that went live and was not rolled back. A version whose command
/// has an unknown result may be the target, and may be skipped.
fn wrong_target(record: &Record, earlier: &[Command], command: &Command) -> Option<Finding> {
    let Intent::Back { from, .. } = command.intent else { return None };
    let target = match Goal::of(command) {
        Some(Goal::Value(target)) => target,
        _ => observed_target(record, command)?,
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

/// Returns the value to which a game went back during a rollback that the coordinator ordered, and that timed out.
fn observed_target(record: &Record, command: &Command) -> Option<u32> {
    let (&Intent::Back { from, break_glass: false }, Some(exit::TIMEOUT)) =
        (&command.intent, command.exit)
    else {
        return None;
    };
    record.games.iter().flat_map(|run| run.uses.array_windows()).find_map(
        |[(_, old), (at, new)]| {
            let goes_back = old.version.value == from && new.version.value < from;
            (goes_back && (command.began..=command.ended).contains(at)).then_some(new.version.value)
        },
    )
}

/// [`check_lasting`] shows that a refusal has left the games alone.
fn accepted_mistake(record: &Record, command: &Command) -> Judged {
    match command.exit {
        Some(exit::USAGE | exit::CONFLICT) => Ok(None),
        _ if record.has_controller_fault(command.began, command.ended) => {
            Err("was not refused during a fault")
        }
        _ => {
            let message = format!("{command} was not refused: {}", command.output);
            Ok(Some(Finding::new("C10.not_refused", message)))
        }
    }
}

fn revoked_key_accepted(
    record: &Record,
    earlier: &[Command],
    command: &Command,
    version: Version,
) -> Judged {
    let is_used = record.games.iter().any(|run| run.first_use_of(version.value).is_some());
    if !is_used && !matches!(command.exit, Some(exit::OK | exit::ROLLED_BACK | exit::TIMEOUT)) {
        return Ok(None);
    }
    let is_revocation =
        |other: &&Command| matches!(other.intent, Intent::Revoke) && other.exit == Some(exit::OK);
    let revocation =
        earlier.iter().find(is_revocation).ok_or("followed a revocation that failed")?;
    let mut faults = record.faults_in(revocation.began, command.ended);
    if faults.any(|fault| (0..record.layout.controllers()).any(|host| record.touches(fault, host)))
    {
        return Err("ran while a controller may have lacked the revocation");
    }
    let message = format!("{command} depends on a revoked key, but was not refused");
    Ok(Some(Finding::new("C5.revoked_key", message)))
}

/// Returns the nodes on which a game could not follow a command before its end: it hung, or its agent was stopped.
fn unreached_nodes(record: &Record, command: &Command) -> BTreeSet<String> {
    let ended = command.ended;
    // A process may end between the command's last poll and its exit.
    let is_hung = |run: &&GameRun| run.hung_since(ended.saturating_sub(SLACK)).is_some();
    let stops = record.faults_in(ended, ended);
    let stopped = stops.filter(|fault| matches!(fault.action, Action::Stop { .. }));
    let stopped = stopped.flat_map(|fault| &fault.hosts).map(|host| format!("host-{host}"));
    record.games.iter().filter(is_hung).map(|run| run.node.clone()).chain(stopped).collect()
}

/// A command waits for every host, so a fault on any of them touches it. The exception is the timeout of a rollback
/// or a kill while other agents stop in an orderly way: that needs a game that it has not reached.
fn needless_failure(record: &Record, earlier: &[Command], command: &Command) -> Judged {
    let last_switch = earlier.iter().rfind(|other| matches!(other.intent, Intent::Switch { .. }));
    let is_killed = last_switch.is_some_and(|kill| {
        matches!(Goal::of(kill), Some(Goal::Disabled(true))) && !has_lost_every_copy(record, kill)
    });
    let has_waited = command.is_emergency() && command.exit == Some(exit::TIMEOUT);
    let explains = |fault: &Fault| {
        let is_orderly = matches!(
            fault.action,
            Action::Stop { .. } | Action::Reboot { .. } | Action::ScaleIn { .. }
        );
        let is_needed = |host: &u8| record.layout.is_controller(*host) || *host == command.host;
        !(has_waited && is_orderly) || fault.hosts.iter().any(is_needed)
    };
    let unreached = unreached_nodes(record, command);
    match command.intent {
        _ if command.exit == Some(exit::OK) => Ok(None),
        _ if command.exit.is_none() => Err("did not end"),
        // An old key list may be refused. The next release shows whether the revocation has lasted.
        Intent::AddKeys => Ok(None),
        _ if record.faults_in(command.began, command.ended).any(explains) => {
            Err("failed during a fault")
        }
        _ if has_waited && !unreached.is_empty() => {
            let message = format!("{command} names none of {unreached:?}: {}", command.output);
            let is_unnamed = unreached.is_disjoint(&words(&command.output));
            Ok(is_unnamed.then(|| Finding::new("C1.unnamed", message)))
        }
        Intent::Switch { is_disabled: false }
            if command.exit == Some(exit::USAGE) && !is_killed =>
        {
            Err("was refused, and the rule may not have been disabled")
        }
        // Harmed games are the reason for a rollback, and no excuse for one.
        Intent::Release { .. } | Intent::Switch { .. }
            if !has_waited && !record.is_calm(command.began, command.ended) =>
        {
            Err("failed while games were down")
        }
        _ => {
            let message = format!("{command} failed without a fault: {}", command.output);
            Ok(Some(Finding::new("requests", message)))
        }
    }
}

/// The version that the commands so far ask for.
#[derive(Clone, Copy)]
pub(crate) struct Decision<'a> {
    pub(crate) value: u32,
    pub(super) since: Duration,
    /// `None` for the first version.
    pub(super) command: Option<&'a Command>,
}

impl Decision<'_> {
    /// Returns `None` if a command is running, or the result of the last one is unknown.
    pub(crate) fn last(record: &Record) -> Option<Decision<'_>> {
        let changes = record.commands.iter().rev().filter(|command| {
            matches!(command.intent, Intent::Release { .. } | Intent::Back { .. })
                && command.exit != Some(exit::USAGE)
        });
        let since = changes.clone().next().map_or(Duration::ZERO, |command| command.ended);
        let is_used = |value| record.games.iter().any(|run| run.first_use_of(value).is_some());
        for command in changes {
            let value = match (&command.intent, command.exit?, Goal::of(command)) {
                (_, _, Some(Goal::Value(value))) => value,
                (Intent::Release { staged: Some(_), .. }, exit::ROLLED_BACK, _) => continue,
                (Intent::Release { version, staged: None, .. }, exit::TIMEOUT, _)
                    if is_used(version.value) =>
                {
                    version.value
                }
                _ => observed_target(record, command)?,
            };
            return Some(Decision { value, since, command: Some(command) });
        }
        Some(Decision { value: 0, since, command: None })
    }

    pub(crate) fn may_be_lost(self, record: &Record) -> bool {
        self.command.is_some_and(|command| has_lost_every_copy(record, command))
    }
}

/// Checks that the games follow the last decisions at `now`, when all faults are over.
pub(crate) fn check_lasting(
    record: &Record,
    now: Duration,
    coverage: &mut Coverage,
) -> Vec<Finding> {
    let switch =
        record.commands.iter().rfind(|command| matches!(command.intent, Intent::Switch { .. }));
    let goals = [
        Decision::last(record).map(|decision| (Goal::Value(decision.value), decision.command)),
        switch.and_then(Goal::of).map(|goal| (goal, switch)),
    ];
    let mut found = Vec::new();
    for (goal, command) in goals.into_iter().flatten() {
        let mut playing = record.games.iter().filter(|run| run.played_until() > now);
        let Some(mismatch) = playing.find_map(|run| goal.mismatch(run, run.last_use(now)?.1))
        else {
            continue;
        };
        let message = format!("after healing, {mismatch}, against the last successful command");
        match command {
            Some(command) if may_be_overruled(record, command) => {
                coverage
                    .unjudged_commands
                    .push(format!("{command} may have lost to a concurrent emergency command"));
            }
            Some(command) => {
                found.push(Case::Undone(command).finding(record, "C5.undone", message))
            }
            None => found.push(Finding::new("C5.undone", message)),
        }
    }
    found
}

/// A break-glass rollback or a kill wins over a later command that could not see it.
fn may_be_overruled(record: &Record, command: &Command) -> bool {
    let is_switch = matches!(command.intent, Intent::Switch { .. });
    record.commands.iter().filter(|earlier| earlier.ended < command.ended).any(|earlier| {
        let wins = match earlier.intent {
            Intent::Back { break_glass, .. } => break_glass && !is_switch,
            Intent::Switch { is_disabled } => is_disabled && is_switch,
            _ => false,
        };
        wins && record
            .faults_in(command.began, command.ended)
            .any(|fault| fault.from <= earlier.ended)
    })
}

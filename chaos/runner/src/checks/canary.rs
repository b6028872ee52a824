//! C9: a harmful version stays on its canaries, and a harmless one completes.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use cairn_harness::exit;

use crate::game::unit::MATCH_MIN;
use crate::game::{Kind, Source, Version};
use crate::outcome::Finding;
use crate::record::{Command, Ending, GameRun, HEALTH_GRACE, Intent, Record};
use crate::scenario::{Action, CANARY_STEP, StagedOptions};

/// Harm that shows this shortly before the end of the bake time may be seen after it.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// A staged rollout's class, from game records and faults. Only the first two kinds have a required result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Truth {
    Harmless,
    /// The harm showed within the bake time.
    Harmful,
    LateHarm,
    LostCanary,
    BusyCanary,
    /// A deploy kept a probed canary down for its whole `health_grace`, a limit that the operator set.
    PastGrace,
    /// Another version had harmed a game.
    HarmfulBaseline,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Completed,
    RolledBack,
    /// It stalled, and the operator aborted it.
    Held,
    /// It was refused or superseded, or its command never ended.
    Other,
}

impl fmt::Display for Truth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Truth::Harmless => "harmless",
            Truth::Harmful => "harmful",
            Truth::LateHarm => "harm after the bake",
            Truth::LostCanary => "lost a canary host",
            Truth::BusyCanary => "busy canary",
            Truth::PastGrace => "down past its grace",
            Truth::HarmfulBaseline => "harmful baseline",
        })
    }
}

/// Returns the truth and the verdict of each staged rollout, and adds the violations to `found`.
pub(crate) fn check(record: &Record, found: &mut Vec<Finding>) -> Vec<(Truth, Verdict)> {
    let rollouts = record.commands.iter().filter_map(|command| match &command.intent {
        Intent::Release { version, staged: Some(staged), needs_revoked_key: false } => {
            Some(Rollout { record, command, version: *version, staged })
        }
        _ => None,
    });
    let results = rollouts.map(|rollout| {
        found.extend(rollout.violation());
        (rollout.truth(), rollout.verdict())
    });
    results.collect()
}

struct Rollout<'a> {
    record: &'a Record,
    command: &'a Command,
    version: Version,
    staged: &'a StagedOptions,
}

impl Rollout<'_> {
    fn violation(&self) -> Option<Finding> {
        let Rollout { record, command, .. } = self;
        let is_calm = record.is_calm(command.began, command.ended);
        let (code, problem) = match (self.truth(), self.verdict()) {
            (Truth::Harmful, _) if self.has_left_canaries() => {
                ("C9.harm_passed", "got past its canaries, although it harms the games")
            }
            (Truth::Harmless, Verdict::RolledBack) => {
                ("C9.false_rollback", "was rolled back, although it is harmless")
            }
            (Truth::Harmless, Verdict::Held) if !self.lacks_baseline() => {
                ("C9.false_hold", "stalled, although it is harmless")
            }
            (_, Verdict::Other) if is_calm && !self.may_lack_canaries() => {
                ("requests", "failed without a fault")
            }
            _ => return None,
        };
        Some(Finding::new(code, format!("{command} {problem}: {}", command.output)))
    }

    fn verdict(&self) -> Verdict {
        match self.command.exit {
            Some(exit::OK) => Verdict::Completed,
            Some(exit::ROLLED_BACK) => Verdict::RolledBack,
            Some(exit::TIMEOUT) if !self.command.is_unpublished => Verdict::Held,
            _ => Verdict::Other,
        }
    }

    fn truth(&self) -> Truth {
        let Rollout { record, command, version, .. } = self;
        // What happens after the first step's bake time cannot excuse a harmful version.
        let bake_end = self.first_use().map(|used| used + self.staged.bake);
        let (step, until) = match bake_end.filter(|_| version.harm.is_some()) {
            Some(bake_end) => (1, bake_end.min(command.ended)),
            None => (command.step, command.ended),
        };
        let canaries = || (0..record.layout.hosts).filter(|host| self.may_be_canary(*host, step));
        let faults = || record.faults_in(command.began, until);
        let mut busy = record.faults.iter().filter(|fault| {
            matches!(fault.action, Action::Busy { .. }) && fault.overlaps(command.began, until)
        });
        let has_harmful_baseline = record.outages().iter().any(|outage| {
            outage.cause.is_some_and(|value| value != version.value)
                && outage.from <= command.ended
                && command.began <= outage.to
        });
        let is_past_grace = record.outages().iter().any(|outage| {
            outage.game.reads == Source::Files
                && canaries().any(|host| host == outage.place.host)
                && command.began <= outage.from
                && outage.from + HEALTH_GRACE
                    <= outage.to.min(command.ended).saturating_add(REPORT_DELAY)
        });
        let has_failed_probe =
            self.verdict() == Verdict::RolledBack && command.output.contains("(gate.probe)");
        if faults().any(|fault| canaries().any(|host| record.takes_down(fault, host))) {
            Truth::LostCanary
        } else if busy.any(|fault| canaries().any(|host| fault.hosts.contains(&host))) {
            Truth::BusyCanary
        } else if has_harmful_baseline {
            Truth::HarmfulBaseline
        } else if version.harm.is_none() && is_past_grace && has_failed_probe {
            Truth::PastGrace
        } else if version.harm.is_none() {
            Truth::Harmless
        } else if self.harm_delay().is_some_and(|delay| delay + REPORT_DELAY <= self.staged.bake) {
            Truth::Harmful
        } else {
            Truth::LateHarm
        }
    }

    /// Whether the command may have been refused because every labelled pod was being replaced.
    fn may_lack_canaries(&self) -> bool {
        let Rollout { record, command, .. } = self;
        let is_steady = |run: &GameRun| {
            let plays = run.uses.first().is_some_and(|(at, _)| *at + REPORT_DELAY <= command.began);
            record.layout.is_canary(run.place.host)
                && run.place.game == 0
                && (!record.layout.is_pod(run.place.host)
                    || plays && run.played_until() > command.ended)
        };
        command.exit == Some(exit::USAGE)
            && self.starts_with_label()
            && !record.games.iter().any(is_steady)
    }

    /// Whether matches end within the bake time as crashes would, and too few have ended on the baseline to show
    /// that this is normal. The result is then unknown, which must hold the step.
    fn lacks_baseline(&self) -> bool {
        let Rollout { record, command, version, staged } = self;
        let servers = record.games.iter().filter(|run| run.game.kind != Kind::Job);
        let matches = servers.clone().filter(|run| record.ends_like_a_crash(run.game));
        let baseline = record.games.iter().filter_map(|run| run.last_use(command.began));
        let baseline = baseline.max_by_key(|(since, _)| *since).map(|(_, what)| what.version);
        let endings = matches.clone().filter(|run| {
            let last = run.uses.last().map(|(_, what)| what.version);
            // A restart by the reload hook is not the end of a match.
            run.ended.is_none_or(|(_, ending)| ending != Ending::Restarted)
                && run.played_until().saturating_add(staged.bake) < command.ended
                && last == baseline
                && last != Some(*version)
        });
        let places = BTreeSet::from_iter(servers.map(|run| run.place));
        let is_known = endings.count() >= 2 * places.len();
        matches.count() > 0 && staged.bake >= MATCH_MIN && !is_known
    }

    fn first_use(&self) -> Option<Duration> {
        self.record.games.iter().filter_map(|run| run.first_use_of(self.version.value)).min()
    }

    /// Returns the time from the version's first use to its first harm.
    fn harm_delay(&self) -> Option<Duration> {
        let (games, value) = (self.record.games.iter(), self.version.value);
        let harms = games.filter_map(|run| run.harmed_by()).filter(|(_, cause)| *cause == value);
        Some(harms.map(|(at, _)| at).min()?.saturating_sub(self.first_use()?))
    }

    /// Which hosts a percentage selects is unknown from outside.
    fn may_be_canary(&self, host: u8, step: u64) -> bool {
        let layout = self.record.layout;
        let is_labelled_only = self.starts_with_label() && step <= 1;
        layout.is_canary(host) || !is_labelled_only && !layout.is_controller(host)
    }

    fn has_left_canaries(&self) -> bool {
        let Rollout { record, command, version, .. } = self;
        let mut users = record.games.iter().filter(|run| run.first_use_of(version.value).is_some());
        self.verdict() == Verdict::Completed
            || command.step > 1
            || self.starts_with_label() && users.any(|run| !record.layout.is_canary(run.place.host))
    }

    fn starts_with_label(&self) -> bool {
        self.staged.steps.starts_with(CANARY_STEP)
    }
}

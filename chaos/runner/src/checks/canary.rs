//! C9: a harmful version stays on its canaries, and a harmless one completes.

use std::fmt;
use std::time::Duration;

use cairn_harness::exit;

use super::limits::{Case, REJOIN};
use super::sample::Sample;
use super::success::SLACK;
use super::{Coverage, Judged};
use crate::fault::Fault;
use crate::game::program::CLEANUP;
use crate::game::{Game, Harm, Kind, Source, Version};
use crate::record::{Command, Ending, GameRun, HEALTH_GRACE, Intent, Place, RECOVERY, Record};
use crate::scenario::{Action, CANARY_STEP, StagedOptions};
use crate::violation::Finding;

/// Harm that shows this shortly before the end of the bake time may be seen after it.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// A version has crashed clearly more runs than others if chance explains that less often than this.
const CHANCE_MAX: f64 = 0.005;
/// A host that is cut off for longer is lost.
const OUTAGE_MAX: Duration = Duration::from_secs(65);
/// One-way trips until a new connection delivers a message: two each for TCP and TLS, and its own.
const HANDSHAKE_TRIPS: u32 = 5;

/// A staged rollout's class, from game records and faults. From `LostCanary` on, its version is harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Truth {
    Harmless,
    /// The harm showed during the first step.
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

/// Judges each staged rollout, and returns the violations.
pub(crate) fn check(record: &Record, coverage: &mut Coverage) -> Vec<Finding> {
    let mut found = Vec::new();
    for command in &record.commands {
        let Intent::Release { version, staged: Some(staged), needs_revoked_key: false } =
            &command.intent
        else {
            continue;
        };
        let rollout = Rollout { record, command, version: *version, staged };
        coverage.rollouts.push((rollout.truth(), rollout.verdict()));
        match rollout.judge() {
            Ok(violation) => found.extend(violation),
            Err(reason) => coverage.unjudged_rollouts.push(format!("{command} {reason}")),
        }
    }
    found
}

pub(super) struct Rollout<'a> {
    record: &'a Record,
    pub(super) command: &'a Command,
    pub(super) version: Version,
    pub(super) staged: &'a StagedOptions,
}

impl Rollout<'_> {
    fn judge(&self) -> Judged {
        let Rollout { record, command, .. } = self;
        let message = |problem| match self.verdict() {
            Verdict::Completed => format!("{command} {problem}"),
            _ => format!("{command} {problem}: {}", command.output),
        };
        let has_harmed = self.harmed_until(Duration::MAX).next().is_some();
        let (case, code, problem) = match self.verdict() {
            _ if has_harmed && self.has_left_canaries() => (
                Case::HarmPassed(self),
                "C9.harm_passed",
                "got past its canaries, although it harms the games",
            ),
            Verdict::Other if self.may_lack_canaries() => {
                return Err("was refused between two canary pods");
            }
            Verdict::Other if self.may_have_failed_by_fault() => {
                return Err("failed during a fault");
            }
            Verdict::Other => {
                return Ok(Some(Finding::new("requests", message("failed without a fault"))));
            }
            _ if has_harmed => return Ok(None),
            _ if self.version.harm.is_some() => {
                return Err("had a harmful version that harmed no game");
            }
            Verdict::Completed => return Ok(None),
            Verdict::RolledBack => (
                Case::FalseRollback(self),
                "C9.false_rollback",
                "was rolled back, although it is harmless",
            ),
            Verdict::Held => {
                (Case::FalseHold(self), "C9.false_hold", "stalled, although it is harmless")
            }
        };
        Ok(Some(case.finding(record, code, message(problem))))
    }

    fn verdict(&self) -> Verdict {
        match self.command.exit {
            Some(exit::OK) => Verdict::Completed,
            Some(exit::ROLLED_BACK) => Verdict::RolledBack,
            Some(exit::TIMEOUT) if !self.command.is_unpublished => Verdict::Held,
            _ => Verdict::Other,
        }
    }

    pub(super) fn truth(&self) -> Truth {
        if self.victims().next().is_some() {
            Truth::Harmful
        } else if self.version.harm.is_some() {
            Truth::LateHarm
        } else if self.lost_canaries() > self.staged.max_failing.into() {
            Truth::LostCanary
        } else if self.is_past_grace() {
            Truth::PastGrace
        } else if self.has_busy_canary() {
            Truth::BusyCanary
        } else if self.has_harmful_baseline() {
            Truth::HarmfulBaseline
        } else {
            Truth::Harmless
        }
    }

    fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.record.faults_in(self.command.began, self.command.ended)
    }

    /// Whether no game was harmed during the first step, which the delay of the harm explains.
    pub(super) fn is_harm_late(&self) -> bool {
        let Version { harm, after, .. } = self.version;
        let cleanup = if harm == Some(Harm::Fail) { CLEANUP } else { Duration::ZERO };
        // A match may end just before its harm, so that only the next one shows it.
        self.truth() == Truth::LateHarm && after * 2 + cleanup + SLACK > self.staged.bake
    }

    pub(super) fn has_harmed_only_jobs(&self) -> bool {
        self.truth() == Truth::Harmful && self.victims().all(|run| run.game.kind == Kind::Job)
    }

    /// A pod's host may lose one pod after another, so losses are counted and not hosts.
    fn lost_canaries(&self) -> usize {
        let faults =
            self.faults().filter(|fault| fault.to.saturating_add(REJOIN) >= self.command.began);
        faults
            .map(|fault| {
                self.canaries_during(fault).filter(|host| self.loses(fault, *host)).count()
            })
            .sum()
    }

    /// Whether a fault is the loss of a host: its agent fails, or is silent for good or up to the operator's deadline.
    fn loses(&self, fault: &Fault, host: u8) -> bool {
        if let Action::Drain { .. } = fault.action {
            let runs = self.record.games.iter().filter(|run| run.place.host == host);
            let drained = Vec::from_iter(
                runs.filter(|run| (fault.from..fault.to).contains(&run.played_until())),
            );
            let is_orderly = |run: &&GameRun| {
                run.game.reads == Source::Sdk
                    && run.game.closes
                    && matches!(run.ended, Some((_, Ending::Finished)))
            };
            let is_planned =
                fault.hosts.len() == 1 && !drained.is_empty() && drained.iter().all(is_orderly);
            return fault.hosts.contains(&host) && !is_planned;
        }
        if let Action::Cut { .. } = fault.action {
            return self.loses_goodbye(fault, host);
        }
        let silence = fault.to - fault.from;
        let is_lasting = silence > OUTAGE_MAX || silence + RECOVERY >= self.staged.deadline;
        fault.disables(host) || is_lasting && self.record.takes_down(fault, host)
    }

    /// Whether a distant pod ends while its connections to the controller are cut faster than it can open one. The
    /// controller then sees exactly what it sees of a sidecar that has crashed.
    fn loses_goodbye(&self, fault: &Fault, host: u8) -> bool {
        let Rollout { record, command, .. } = self;
        let Action::Cut { every, .. } = fault.action else { return false };
        let uplinks = record.topology.uplinks.iter().filter(|uplink| uplink.is_crossed(0, host));
        let delay: Duration = uplinks.map(|uplink| uplink.delay).sum();
        let ends = |run: &GameRun| {
            run.place == Place { host, game: 0 }
                && (fault.from..fault.to.min(command.ended)).contains(&run.played_until())
        };
        record.layout.is_pod(host)
            && (fault.hosts.contains(&0) || fault.hosts.contains(&host))
            && !every.is_zero()
            && every <= delay * HANDSHAKE_TRIPS
            && record.games.iter().any(ends)
    }

    /// Returns the hosts that may have been canaries during a fault, or while nodes recovered from it.
    fn canaries_during(&self, fault: &Fault) -> impl Iterator<Item = u8> {
        let layout = self.record.layout;
        let until = fault.to.saturating_add(RECOVERY);
        (layout.controllers()..layout.hosts)
            .filter(move |host| self.may_be_canary(*host, fault.from, until))
    }

    /// A percentage leaves out the hosts whose games stay on the baseline although the version could have reached them.
    fn may_be_canary(&self, host: u8, from: Duration, to: Duration) -> bool {
        let Rollout { record, command, version, staged } = self;
        if command.step > 1 && to >= command.began + staged.bake {
            return true;
        }
        if self.starts_with_label() {
            return record.layout.is_canary(host);
        }
        let Some(first_use) = self.first_use() else { return true };
        let reached = first_use + SLACK + record.transfer_time;
        let mut runs = record.games.iter().filter(|run| run.place.host == host);
        from < reached
            || runs.clone().any(|run| run.first_use_of(version.value).is_some_and(|at| at <= to))
            || !runs.any(|run| run.last_use(reached).is_some() && run.played_until() > reached)
    }

    pub(super) fn has_busy_canary(&self) -> bool {
        let mut busy = self.record.faults.iter().filter(|fault| {
            matches!(fault.action, Action::Busy { .. })
                && fault.overlaps(self.command.began, self.command.ended)
        });
        busy.any(|fault| self.canaries_during(fault).any(|host| fault.hosts.contains(&host)))
    }

    pub(super) fn has_harmful_baseline(&self) -> bool {
        self.record.outages().iter().any(|outage| {
            outage.cause.is_some_and(|value| value != self.version.value)
                && outage.from <= self.command.ended
                && self.command.began <= outage.to
                && self.may_be_canary(outage.place.host, outage.from, outage.to)
        })
    }

    fn is_past_grace(&self) -> bool {
        let Rollout { record, command, .. } = self;
        command.output.contains("(gate.probe)")
            && record.outages().iter().any(|outage| {
                outage.game.reads == Source::Files
                    && self.may_be_canary(outage.place.host, outage.from, outage.to)
                    && command.began <= outage.from
                    && outage.from + HEALTH_GRACE
                        <= outage.to.min(command.ended).saturating_add(REPORT_DELAY)
            })
    }

    /// A rollout needs the controllers, etcd and its canaries.
    fn may_have_failed_by_fault(&self) -> bool {
        let layout = self.record.layout;
        self.faults().any(|fault| {
            let mut needed =
                (0..layout.controllers()).chain([layout.hosts]).chain(self.canaries_during(fault));
            needed.any(|host| self.record.touches(fault, host))
        })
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

    fn first_use(&self) -> Option<Duration> {
        self.record.games.iter().filter_map(|run| run.first_use_of(self.version.value)).min()
    }

    /// Returns a time up to which the first step has certainly seen the games. It lasted for a bake time, and
    /// until the version reached a further host, unless something has delayed that host.
    fn observed_until(&self) -> Duration {
        let Rollout { record, version, staged, .. } = self;
        let Some(first_use) = self.first_use() else { return Duration::ZERO };
        let baked = first_use + staged.bake;
        let arrival = |host: u8| {
            let runs = record.games.iter().filter(|run| run.place.host == host);
            runs.filter_map(|run| run.first_use_of(version.value)).min()
        };
        let spread = (0..record.layout.hosts).filter_map(arrival).filter(|at| *at >= baked).min();
        let is_prompt = record.topology.uplinks.is_empty() && self.faults().next().is_none();
        let end = match spread {
            Some(spread) if is_prompt => spread.saturating_sub(SLACK).max(baked),
            _ => baked,
        };
        end.saturating_sub(REPORT_DELAY)
    }

    fn harmed_until(&self, until: Duration) -> impl Iterator<Item = &GameRun> {
        self.record.games.iter().filter(move |run| {
            // A game that cleans up after an error has not visibly failed before it exits.
            let shown = match (run.harmed, run.ended) {
                (Some((_, Harm::Fail)), Some((at, _))) => at,
                _ => run.played_until(),
            };
            shown <= until && run.harmed_by().is_some_and(|(_, cause)| cause == self.version.value)
        })
    }

    /// Returns the runs that the version harmed during the first step.
    fn victims(&self) -> impl Iterator<Item = &GameRun> {
        self.harmed_until(self.observed_until())
    }

    /// Returns the games whose harm during the first step could not be taken for bad luck, with repetitions.
    pub(super) fn clearly_harmed(&self) -> impl Iterator<Item = Game> {
        let Rollout { record, version, .. } = *self;
        let until = self.observed_until();
        self.victims().map(|run| run.game).filter(move |game| {
            let canaries = Sample::of(record, game.table, until, |used| used == version);
            let baseline = Sample::of(record, game.table, until, |used| used.harm.is_none());
            let spares_none =
                version.share == 100 && (canaries.clean == 0 || !(game.varied || game.warm));
            game.kind != Kind::Job
                && (spares_none
                    || version.harm == Some(Harm::Hang)
                    || canaries.chance(baseline) < CHANCE_MAX)
        })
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

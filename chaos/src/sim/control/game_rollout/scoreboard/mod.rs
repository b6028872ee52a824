//! The scoreboard: the results of an unattended pipeline for each kind of program, incident and harm.
//!
//! The pipeline rolls out in steps, with `--on-stall rollback`, and repeats that once unless the version is
//! quarantined. If it still fails, an operator restarts what the version broke, and a healthy version follows.

mod case;
mod host;
mod seat;
mod service;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::rollout::Slowdown;
use cairn_gossip::{Directive, Step};
use cairn_types::channels::lacks_matches;

pub use self::case::Case;
use self::case::{Harm, Incident, Place};
use self::host::Hosts;
use super::game::FRAME;
use super::{CHANNEL, CONTROLLERS, Config, GameRollout, Intent, LABEL, ROLLOUT_MAX, SETTLING};
use crate::invariant::{self, Violation};

const WARM_UP: Duration = Duration::from_secs(70);
/// The time from an incident that precedes the rollout until that starts. It outlasts any match.
const LEAD_TIME: Duration = Duration::from_secs(35);
/// The time from the start of the rollout until any other incident.
const INCIDENT_DELAY: Duration = Duration::from_secs(8);
const BAKE: Duration = Duration::from_secs(30);
const DEADLINE: Duration = Duration::from_secs(90);
/// The canaries answer about twice as many in a bake time.
const REQUESTS_MIN: u32 = 1_000;
/// The largest percentage of runs that may get the version in a first step of 10% that waits for players.
const REACH_MAX: usize = 20;
/// The codes of the findings about games begin with one of these.
const GAME_FINDINGS: [&str; 3] = ["crash_", "game_", "probe_"];

/// The end of one rollout. Steps count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    /// It has passed, with the remark that no match was played.
    Untested,
    Quarantined {
        step: u8,
    },
    /// It was rolled back without a quarantine.
    Inconclusive {
        step: u8,
    },
    /// It was refused, or has not ended.
    Stuck,
}

/// The results of one case.
#[derive(Debug)]
pub struct Score {
    case: Case,
    first: Outcome,
    rerun: Option<Outcome>,
    next_version: Option<Outcome>,
    /// The percentage of runs that got the version in a first step by percentage.
    reach: Option<usize>,
    /// Those seen before the next version.
    findings: BTreeSet<String>,
    /// The leader's reason for each outcome.
    pub reasons: Vec<String>,
    pub violations: Vec<Violation>,
}

struct Pipeline {
    case: Case,
    fleet: GameRollout,
    hosts: Hosts,
    findings: BTreeSet<String>,
    reasons: Vec<String>,
}

impl Score {
    /// The heading of the columns that a score is displayed in.
    pub const HEADING: &str = "program       place     ends by  harm          incident       \
        result          rerun           next version    reach  mark   findings";

    /// Simulates a case. `verbose` prints its events.
    #[must_use]
    pub fn of(case: Case, verbose: bool) -> Score {
        let mut pipeline = Pipeline::start(case, verbose);
        let first = pipeline.roll_out();
        let runs = &pipeline.hosts.first_runs;
        let reach = matches!(case.place, Place::Share { .. }).then(|| {
            runs.values().filter(|has_version| **has_version).count() * 100 / runs.len().max(1)
        });
        let rerun = matches!(first, Outcome::Inconclusive { .. }).then(|| pipeline.roll_out());
        let findings = pipeline.findings.clone();
        let next_version = (!rerun.unwrap_or(first).is_live()).then(|| pipeline.roll_out_fix());
        let mut report = pipeline.fleet.cluster.into_report();
        report.violations.extend(invariant::check_control(&report.timeline));
        let reasons = pipeline.reasons;
        Score {
            case,
            first,
            rerun,
            next_version,
            reach,
            findings,
            reasons,
            violations: report.violations,
        }
    }

    /// A healthy version must go live. A harmful one must be quarantined in its first step, unless no match can
    /// show the harm, and must not block the next. Where nothing can tell the two apart, each attempt must be held.
    fn is_right(&self) -> bool {
        let Case { program, harm, incident, .. } = self.case;
        let last = self.rerun.unwrap_or(self.first);
        if program.plays_matches() && incident == Incident::NoPlayers {
            last == Outcome::Untested
        } else if let Some(step) = self.case.undecidable_step() {
            [self.first, last] == [Outcome::Inconclusive { step }; 2]
        } else if harm == Harm::None {
            last == Outcome::Passed
                && (incident != Incident::FewPlayers || self.reach <= Some(REACH_MAX))
        } else {
            !matches!(self.first, Outcome::Inconclusive { step: 2.. })
                && last == Outcome::Quarantined { step: 1 }
                && self.next_version.is_some_and(Outcome::is_live)
        }
    }

    /// Returns whether a healthy version was rolled back before it went live. With `FewPlayers`, the pipeline
    /// itself has asked for that.
    fn needs_rerun(&self) -> bool {
        self.case.harm == Harm::None
            && self.case.incident != Incident::FewPlayers
            && self.rerun.is_some_and(Outcome::is_live)
    }

    fn mark(&self) -> &'static str {
        if !self.is_right() {
            "WRONG"
        } else if self.needs_rerun() {
            "RERUN"
        } else {
            "-"
        }
    }
}

impl Outcome {
    fn is_live(self) -> bool {
        matches!(self, Outcome::Passed | Outcome::Untested)
    }
}

impl Pipeline {
    fn start(case: Case, verbose: bool) -> Pipeline {
        let canaries_count = if case.place.has_pods() { 3 } else { 2 };
        let nodes_max = match case.place {
            Place::Share { count, .. } => CONTROLLERS + count,
            Place::TenHosts => CONTROLLERS + 10,
            Place::Hosts | Place::Sidecars => CONTROLLERS + canaries_count * 2,
        } as u32;
        let config = Config { nodes_max, has_games: true, verbose, ..Config::default() };
        let mut fleet = GameRollout { canaries_count, ..GameRollout::new(0, &config) };
        if case.place.has_pods() {
            fleet.cluster.world.faults.ephemeral_from = CONTROLLERS;
        }
        fleet.release_baseline();
        let hosts = Hosts::new(case, &fleet);
        let mut pipeline =
            Pipeline { case, fleet, hosts, findings: BTreeSet::new(), reasons: Vec::new() };
        pipeline.run_for(WARM_UP);
        let delay = match case.incident {
            incident if incident.precedes_rollout() => FRAME,
            Incident::CanaryScaleIn => LEAD_TIME + BAKE * 3 / 5,
            _ => LEAD_TIME + INCIDENT_DELAY,
        };
        let now = pipeline.fleet.cluster.world.now;
        pipeline.hosts.incident_at = (!case.incident.is_in_second_step()).then(|| now.plus(delay));
        pipeline.run_for(LEAD_TIME);
        pipeline
    }

    /// Runs the fleet, and then notes its findings.
    fn run_for(&mut self, period: Duration) {
        for _ in 0..period.as_millis() / FRAME.as_millis() {
            let last = self.fleet.cluster.observer.timeline.writes.last();
            let rollout = last.and_then(|write| write.directive.rollout.as_ref());
            self.hosts.is_last_step = rollout.is_some_and(|rollout| rollout.remaining_steps() == 0);
            let step = last
                .and_then(|write| step_of(&write.directive))
                .filter(|_| self.reasons.is_empty());
            self.hosts.is_first_step = step == Some(1);
            if step == Some(2) && self.case.incident.is_in_second_step() {
                self.hosts
                    .incident_at
                    .get_or_insert(self.fleet.cluster.world.now.plus(INCIDENT_DELAY));
            }
            self.fleet.next_frame(|fleet, slot| self.hosts.run_frame(fleet, slot));
        }
        let status = self.fleet.cluster.node(0).map(|mut node| node.status()).unwrap_or_default();
        let codes = status.findings.into_iter().map(|finding| finding.code);
        self.findings
            .extend(codes.filter(|code| GAME_FINDINGS.iter().any(|start| code.starts_with(start))));
    }

    fn roll_out(&mut self) -> Outcome {
        let steps = match self.case.place {
            Place::Share { percent, .. } => {
                [100, 500].map(|scale| Step::BasisPoints(percent * scale)).into()
            }
            Place::Hosts | Place::TenHosts | Place::Sidecars => vec![Step::Label(LABEL.to_owned())],
        };
        let mut strategy = plan::strategy(steps, BAKE).ok();
        if let Some(strategy) = &mut strategy {
            strategy.gates.failing_max = self.case.incident.is_tolerated().into();
            strategy.limits.rolls_back_on_stall = true;
            let is_held = self.case.incident == Incident::FewPlayers && self.reasons.is_empty();
            strategy.limits.evaluations_min = is_held.then_some(u32::MAX);
            strategy.limits.requests_min =
                (self.case.incident == Incident::MinRequests).then_some(REQUESTS_MIN);
            strategy.limits.slowdown_max = self.case.limits_slowdown().then_some(Slowdown(300));
            let deadline = if is_held { BAKE * 9 } else { DEADLINE };
            strategy.limits.progress_deadline_ms = Some(deadline.as_millis() as u32);
        }
        let writes_count = self.fleet.cluster.observer.timeline.writes.len();
        for _ in 0..ROLLOUT_MAX.as_secs() / SETTLING.as_secs() {
            // The command is refused while every pod with the label is being replaced.
            if self.fleet.cluster.observer.timeline.writes.len() == writes_count {
                let target = self.fleet.target.clone();
                self.fleet.submit(Intent::Release {
                    target,
                    strategy: strategy.clone(),
                    watch: false,
                });
            } else if let Some(outcome) = self.outcome() {
                self.run_for(SETTLING);
                return outcome;
            }
            self.run_for(SETTLING);
        }
        Outcome::Stuck
    }

    fn roll_out_fix(&mut self) -> Outcome {
        self.hosts.restart_broken(&mut self.fleet);
        self.run_for(SETTLING * 3);
        self.fleet.target = self.fleet.cluster.versions.build(CHANNEL, None, &mut self.fleet.rng);
        self.roll_out()
    }

    fn outcome(&mut self) -> Option<Outcome> {
        let write = self.fleet.cluster.observer.timeline.writes.last()?;
        let end = Some(&write.directive).filter(|directive| directive.rollout.is_none())?;
        let step = step_of(write.base.as_ref()?)?;
        let is_quarantined = end.quarantined.iter().any(|entry| entry.version == self.fleet.target);
        self.reasons.push(end.reason.clone());
        Some(match end.target == self.fleet.target {
            true if lacks_matches(&end.writer, &end.reason) => Outcome::Untested,
            true => Outcome::Passed,
            false if is_quarantined => Outcome::Quarantined { step },
            false => Outcome::Inconclusive { step },
        })
    }
}

fn step_of(directive: &Directive) -> Option<u8> {
    Some(directive.rollout.as_ref()?.step + 1)
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.case)?;
        for outcome in [Some(self.first), self.rerun, self.next_version] {
            let text = match outcome {
                None => "-".to_owned(),
                Some(Outcome::Passed) => "passed".to_owned(),
                Some(Outcome::Untested) => "untested".to_owned(),
                Some(Outcome::Quarantined { step }) => format!("quarantined {step}"),
                Some(Outcome::Inconclusive { step }) => format!("inconclusive {step}"),
                Some(Outcome::Stuck) => "stuck".to_owned(),
            };
            write!(f, "{text:16}")?;
        }
        let findings = Vec::from_iter(self.findings.iter().map(String::as_str)).join(" ");
        let mark = self.mark();
        let reach = self.reach.map_or("-".to_owned(), |percent| format!("{percent}%"));
        write!(f, "{reach:7}{mark:7}{}", if findings.is_empty() { "-" } else { &findings })
    }
}

//! A rollout among realistic games: match lengths vary, a few matches always crash, and harm may be partial.
//!
//! The expected result follows from how the runs really ended. It uses no threshold of the control plane.

mod host;
pub(super) mod row;
mod run;

use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::rollout::FULL_SHARE;
use cairn_gossip::{Step, Time};

use self::row::{Harm, Incident, Row, Workload};
use self::run::Run;
use super::game::FRAME;
use super::known_limit;
use super::{CONTROLLERS, Config, GameRollout, Intent, LABEL, ROLLOUT_MAX, Report, SETTLING};
use crate::timeline::{Ending, REPORT_LATENCY, RolloutResult};

const SERVERS_PER_HOST: usize = 4;
const BAKE: Duration = Duration::from_secs(60);
/// The time in which about ten runs end on a sample's canary.
const SAMPLE_BAKE: Duration = Duration::from_secs(28);
/// Harm is clear if the version crashed this many of the canaries' ended runs, and this share of them.
const CLEAR_HARM_COUNT: usize = 3;
const CLEAR_HARM_PERCENT: usize = 20;
/// The manual's numbers of endings on the baseline that show what a match is, and what share of crashes is normal.
const MATCHES_MIN: usize = 3;
const BASELINE_MIN: usize = 10;
const ANY_ENDING: &[Ending] = &[Ending::Completed, Ending::Held, Ending::RolledBack];

/// The end of a run on the new version.
struct CanaryEnding {
    at: Time,
    is_harmed: bool,
}

struct Matches {
    row: Row,
    /// The current run of each server, by slot.
    runs: Vec<Vec<Option<Run>>>,
    baseline_endings_count: usize,
    canary_endings: Vec<CanaryEnding>,
    /// Whether a drain has closed a game.
    has_drained_game: bool,
}

/// Simulates a seed, if it has realistic games.
pub(super) fn run(seed: u64, config: &Config) -> Option<Report> {
    let row = Row::of(seed)?;
    let (canaries_count, servers_count, bake) = match row {
        Row { is_sample: true, .. } => (1, SERVERS_PER_HOST, SAMPLE_BAKE),
        Row { has_pods: true, .. } => (3, 1, BAKE),
        _ => (2, SERVERS_PER_HOST, BAKE),
    };
    let nodes_count = CONTROLLERS + canaries_count * 2;
    let config = Config { nodes_max: nodes_count as u32, ..config.clone() };
    let mut fleet = GameRollout { canaries_count, bake, ..GameRollout::new(seed, &config) };
    fleet.stops_at_second_step = row.is_sample || row.harm.is_some();
    fleet.cluster.log(row.name());
    fleet.release_baseline();
    let runs = vec![vec![None; servers_count]; nodes_count];
    let mut matches = Matches {
        row,
        runs,
        baseline_endings_count: 0,
        canary_endings: Vec::new(),
        has_drained_game: false,
    };
    matches.warm_up(&mut fleet);
    matches.roll_out(&mut fleet);
    matches.record_result(&mut fleet);
    Some(fleet.cluster.into_report())
}

impl Matches {
    fn run_for(&mut self, fleet: &mut GameRollout, period: Duration) {
        fleet.run_frames(period, |fleet, slot| self.run_frame(fleet, slot));
    }

    fn warm_up(&mut self, fleet: &mut GameRollout) {
        let has_endings = !matches!(self.row.workload, Workload::Persistent | Workload::Reserve);
        let limit = if has_endings { ROLLOUT_MAX } else { BAKE };
        for _ in 0..limit.as_millis() / FRAME.as_millis() {
            if self.baseline_endings_count >= self.row.baseline_endings {
                return;
            }
            self.run_for(fleet, FRAME);
        }
    }

    fn roll_out(&mut self, fleet: &mut GameRollout) {
        let delay = fleet.rng.duration((SETTLING, fleet.bake / 2));
        fleet.disturbed_at = Some(fleet.cluster.world.now.plus(delay));
        let writes_count = fleet.cluster.observer.timeline.writes.len();
        // The command is refused while every pod with the label is being replaced.
        while fleet.cluster.observer.timeline.writes.len() == writes_count
            && !fleet.cluster.world.done
        {
            // In a single step, the baseline does not grow.
            let first = if self.row.is_young() {
                Step::BasisPoints(FULL_SHARE)
            } else {
                Step::Label(LABEL.to_owned())
            };
            let strategy = plan::strategy(vec![first], fleet.bake).ok();
            fleet.submit(Intent::Release { target: fleet.target.clone(), strategy, watch: false });
            self.run_for(fleet, SETTLING / 2);
        }
        self.run_for(fleet, ROLLOUT_MAX);
    }

    /// Returns the documented limit that explains a wrong ending.
    fn known_limit(&self, ending: Ending, reason: &str) -> Option<&'static str> {
        let Row { workload, harm, incident, .. } = self.row;
        let has_crashed = ending == Ending::RolledBack && reason.contains("(gate.crashed)");
        let is_lost = reason.starts_with("1 of ")
            && reason.contains("(node.down); the result is inconclusive");
        match (harm, incident) {
            (None, Some(Incident::Outage)) if self.row.is_young() && has_crashed => {
                Some(known_limit::OUTAGE_IN_LAST_STEP)
            }
            (None, Some(Incident::Deploy | Incident::RollingDeploy)) if self.row.is_young() => {
                let is_pod_loop = has_crashed && reason.contains("successive pods");
                is_pod_loop.then_some(known_limit::DEPLOY_IN_LAST_STEP)
            }
            (None, Some(Incident::Drain)) if !self.has_drained_game && is_lost => {
                Some(known_limit::EMPTY_POD_LOST)
            }
            (None, None) if workload == Workload::Unclosed => (self.baseline_endings_count
                < MATCHES_MIN)
                .then_some(known_limit::UNCLOSED_WITHOUT_BASELINE),
            (Some(Harm::SomeMatches), None) if self.baseline_endings_count < BASELINE_MIN => {
                Some(known_limit::SHARE_WITHOUT_BASELINE)
            }
            _ => None,
        }
    }

    fn record_result(&self, fleet: &mut GameRollout) {
        let at = fleet.cluster.world.now;
        let (ending, reason) = fleet.final_ending();
        let known = self.canary_endings.iter().filter(|run| at.since(run.at) >= REPORT_LATENCY);
        let ended_count = known.clone().count();
        let harmed_count = known.filter(|run| run.is_harmed).count();
        let is_clear = harmed_count >= CLEAR_HARM_COUNT
            && harmed_count * 100 >= ended_count * CLEAR_HARM_PERCENT;
        let has_passed = ending == Ending::Completed && fleet.stops_at_second_step;
        let outcome = if has_passed { "PassedFirstStep".to_owned() } else { format!("{ending:?}") };
        let name = if self.row.is_sample { "sample".to_owned() } else { self.row.name() };
        let observer = &mut fleet.cluster.observer;
        observer.coverage.count(format!("{name}: {outcome}"));
        self.canary_endings
            .iter()
            .for_each(|_| observer.coverage.count("runs ended on the new version"));
        let mut allowed: &[Ending] = match self.row {
            Row { is_sample: false, harm: None, .. } => &[Ending::Completed],
            Row { is_sample: false, .. } if is_clear => &[Ending::Held, Ending::RolledBack],
            _ => {
                observer.coverage.count(format!("{name}: not judged"));
                ANY_ENDING
            }
        };
        if let Some(limit) =
            self.known_limit(ending, &reason).filter(|_| !allowed.contains(&ending))
        {
            observer.coverage.count(limit);
            allowed = ANY_ENDING;
        }
        let description =
            format!("{name}; the version crashed {harmed_count} of {ended_count} runs: {reason}");
        let version = fleet.target.clone();
        observer.timeline.rollout_result =
            Some(RolloutResult { at, version, allowed, ending, description });
    }
}

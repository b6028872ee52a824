//! One staged rollout on a fleet whose games crash, hang and exit, while controllers restart.
//!
//! No operator intervenes, and etcd and the network fail only as the scenario says, so the correct outcome is known.

mod deferral;
mod family;
mod game;
mod host;
mod known_limit;
mod matches;
mod regression;
mod scenario;
mod scoreboard;
mod silence;

use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::rollout::FULL_SHARE;
use cairn_gossip::{BundleRef, Step, Time};

pub use self::family::{FAMILIES, Family};
use self::game::{FRAME, Game, RESTART, State};
pub use self::known_limit::{KNOWN_LIMIT, is_known_limit};
pub use self::matches::row::{
    HARMFUL_SAMPLE_SEEDS, HARMLESS_SAMPLE_SEEDS, MATCH_SCENARIOS_COUNT, MATCH_SEEDS,
    YOUNG_FLEET_SEEDS, match_scenario,
};
use self::scenario::{Behavior, Deferral, Disturbance, Regression, Scenario};
pub use self::scenario::{DEFERRAL_SEEDS, LATE_CRASH_SEEDS, SCENARIOS_COUNT};
pub use self::scoreboard::{Case, Score};
pub use self::silence::{LOST_HOST_SEEDS, PARTITION_SEEDS};
use super::client::{Intent, Request};
use super::cluster::{Cluster, Event};
use super::keys::Holder;
use super::lifecycle::LABEL;
use super::process::Node;
use super::{CHANNELS, Config, Report, faults};
use crate::sim::rng::Rng;
use crate::timeline::{Ending, RolloutResult, Writer};

const CHANNEL: &str = CHANNELS[1];
/// The first slots hold controllers without games. The canaries follow.
const CONTROLLERS: usize = 2;
/// The controllers, two canaries and a host on the baseline.
const NODES_MIN: u32 = 5;
/// In a fleet of this size, the ground truth is recorded once per frame, and usual crashes must cost little time.
const LARGE_FLEET: usize = 50;
/// The time that the fleet gets to form, and then to serve its first version.
const SETTLING: Duration = Duration::from_secs(5);
/// Timeout after which a rollout that should end counts as stalled.
const ROLLOUT_MAX: Duration = Duration::from_secs(600);

struct GameRollout {
    cluster: Cluster,
    scenario: Scenario,
    /// Separate from the cluster's RNG, so that control-plane changes do not affect the games.
    rng: Rng,
    /// The games of each slot.
    games: Vec<Vec<Game>>,
    /// Mean interval of the baseline behavior in one game.
    period: Duration,
    /// Delay from loading the new version to its regression.
    onset: Duration,
    bake: Duration,
    canaries_count: usize,
    /// Whether passing the first step counts as completion.
    stops_at_second_step: bool,
    /// The start of the scenario's disturbance, once it is known.
    disturbed_at: Option<Time>,
    started_at: Time,
    /// The slot, the end and the length of each match on the baseline.
    baseline_matches: Vec<(usize, Time, Duration)>,
    /// The last time at which every game had been up for [`known_limit::ALL_UP`].
    all_up_at: Time,
    target: BundleRef,
}

pub(super) fn run(seed: u64, config: &Config) -> Report {
    if let Some(report) = matches::run(seed, config) {
        return report;
    }
    let config = Config { nodes_max: config.nodes_max.max(NODES_MIN), ..config.clone() };
    let mut rollout = GameRollout::new(seed, &config);
    rollout.start_fleet();
    rollout.roll_out();
    rollout.retry_after_loss();
    rollout.record_result();
    rollout.cluster.into_report()
}

impl GameRollout {
    fn new(seed: u64, config: &Config) -> GameRollout {
        let (scenario, mut rng) = (Scenario::of(seed), Rng::new(seed, 32));
        let environment = faults::environment(&mut rng);
        let mut cluster = Cluster::vacant(seed, config, environment, Rng::new(seed, 31));
        if scenario.has_pods && (PARTITION_SEEDS.contains(&seed) || LOST_HOST_SEEDS.contains(&seed))
        {
            cluster.world.faults.ephemeral_from = CONTROLLERS;
        }
        let bake_ms = rng.between(25_000, 45_000);
        let onset_ms = match scenario.regression {
            Some(Regression::CrashLoop | Regression::FailuresAroundRestart) => {
                rng.between(500, 3_000)
            }
            Some(Regression::AgentCrashLoop) => rng.between(2_000, 6_000),
            Some(Regression::CrashLater) => 15_000,
            // A probe needs a second to notice.
            _ => rng.between(500, bake_ms - 1_500),
        };
        let period_s = match scenario.behavior {
            Behavior::Crashes | Behavior::Pauses => rng.between(40, 300),
            Behavior::RareCrashes => bake_ms / 10,
            _ => rng.between(20, 40),
        };
        let is_late = scenario.regression == Some(Regression::CrashLateInMatch);
        let onset_ms = if is_late { period_s * 600 } else { onset_ms };
        GameRollout {
            target: cluster.versions.build(CHANNEL, None, &mut rng),
            games: vec![Vec::new(); cluster.slots().len()],
            period: Duration::from_secs(period_s),
            onset: Duration::from_millis(onset_ms),
            bake: Duration::from_millis(bake_ms),
            canaries_count: 0,
            stops_at_second_step: scenario.harms_all(),
            disturbed_at: None,
            started_at: Time::ZERO,
            baseline_matches: Vec::new(),
            all_up_at: Time::ZERO,
            cluster,
            scenario,
            rng,
        }
    }

    fn tolerates_a_failure(&self) -> bool {
        self.scenario.regression == Some(Regression::FailuresAroundRestart)
    }

    fn start_host(&mut self, slot: usize) {
        let mut machine = self.cluster.dedicated_machine(CHANNEL, slot < CONTROLLERS);
        let is_canary = (CONTROLLERS..CONTROLLERS + self.canaries_count).contains(&slot);
        machine.labels = is_canary.then(|| LABEL.to_owned()).into_iter().collect();
        self.cluster.machines[slot] = Some(machine);
        self.cluster.start_on_new_disk(slot);
    }

    /// Starts the agents, and releases the first version.
    fn release_baseline(&mut self) {
        self.cluster.slots().for_each(|slot| self.start_host(slot));
        // A sidecar that starts before its seeds has no registry, and must wait for its dials to time out.
        self.run_for(SETTLING * if self.cluster.world.is_ephemeral(CONTROLLERS) { 3 } else { 1 });
        let target = self.cluster.versions.build(CHANNEL, None, &mut self.rng);
        self.submit(Intent::Release { target, strategy: None, watch: false });
        self.run_for(SETTLING);
    }

    /// Starts the agents and their games, and runs them on the baseline for a while.
    fn start_fleet(&mut self) {
        let needs_two =
            self.tolerates_a_failure() || self.scenario.deferral == Some(Deferral::Edited);
        self.canaries_count = if needs_two { 2 } else { 1 + self.rng.below(2) };
        self.release_baseline();
        let is_observed = self.scenario.behavior != Behavior::Unobserved;
        let count = match self.scenario.regression {
            _ if !is_observed => 0,
            _ if self.scenario.has_pods => 1,
            Some(Regression::OneOfTwoDies) => 2,
            _ => [1, 1, 2, 4][self.rng.below(4)],
        };
        let (now, disturbance) = (self.cluster.world.now, self.scenario.disturbance);
        let has_empty_hosts = disturbance == Some(Disturbance::EmptyHosts);
        let first = if has_empty_hosts { self.games.len() - 2 } else { CONTROLLERS };
        for games in &mut self.games[first..] {
            games.resize_with(count, || Game::starting_at(now.plus(self.rng.around(SETTLING))));
        }
        let GameRollout { scenario, period, bake, .. } = &*self;
        let line =
            format!("{scenario:?} every {period:?}; {count} games per host, bake time {bake:?}");
        self.cluster.log(line);
        // The baseline shows that servers are matches only after a few of them.
        let has_matches =
            matches!(self.scenario.behavior, Behavior::Matches | Behavior::TerminatedMatches);
        // Jobs that first appear after a server has died cannot be told from its replacements.
        if disturbance == Some(Disturbance::Jobs) && self.scenario.regression.is_some() {
            self.disturbed_at = Some(now.plus(SETTLING * 3));
        }
        let warm_up = Duration::from_secs(self.rng.between(30, 120));
        self.run_for(warm_up.max(self.period * 4 * has_matches.into()));
        if let Some(Disturbance::EarlierDeploy | Disturbance::EarlierOutage) = disturbance {
            self.disturbed_at = Some(self.cluster.world.now.plus(FRAME));
            let recovery = self.rng.between(40, 90);
            self.run_for(Duration::from_secs(recovery));
        }
    }

    fn roll_out(&mut self) {
        self.started_at = self.cluster.world.now;
        let latest = if self.scenario.disturbance == Some(Disturbance::Outage) {
            self.bake / 3
        } else {
            self.planned()
        };
        let delay = self.rng.duration((Duration::ZERO, latest));
        self.disturbed_at.get_or_insert(self.started_at.plus(delay));
        let first = match self.scenario.disturbance {
            _ if self.scenario.has_one_step => Step::BasisPoints(FULL_SHARE),
            Some(Disturbance::EmptyHosts) => Step::BasisPoints(100),
            _ => Step::Label(LABEL.to_owned()),
        };
        let mut strategy = plan::strategy(vec![first], self.bake).ok();
        if let Some(strategy) = &mut strategy {
            strategy.gates.failing_max = self.tolerates_a_failure().into();
            if self.scenario.deferral == Some(Deferral::EditedBeforeDeadline) {
                strategy.limits.rolls_back_on_stall = true;
                strategy.limits.progress_deadline_ms = Some(self.bake.as_millis() as u32 / 2);
            }
        }
        // The command is refused while the only pod with the label is being replaced.
        let writes_count = self.cluster.observer.timeline.writes.len();
        while self.cluster.observer.timeline.writes.len() == writes_count
            && !self.cluster.world.done
        {
            self.submit(Intent::Release {
                target: self.target.clone(),
                strategy: strategy.clone(),
                watch: false,
            });
            // The end of an earlier attempt would stop `run_for`.
            if self.ending().is_some() {
                self.cluster.run_to(self.cluster.world.now.plus(SETTLING / 2));
            }
            self.run_for(SETTLING / 2);
        }
        if !self.tolerates_a_failure() && !self.is_large() && self.rng.percent(40) {
            let delay = self.rng.duration((SETTLING, self.bake));
            self.run_for(delay);
            self.restart_controllers();
        }
        let may_be_held = self.scenario.allowed_endings().contains(&Ending::Held);
        self.run_for(if may_be_held { self.bake * 4 } else { ROLLOUT_MAX });
    }

    fn planned(&self) -> Duration {
        self.bake * if self.scenario.has_one_step { 1 } else { 2 }
    }

    fn is_large(&self) -> bool {
        self.games.len() >= LARGE_FLEET
    }

    fn submit(&mut self, intent: Intent) {
        self.cluster.submit(0, Request { holder: Holder::Admin, channel: CHANNEL, intent });
    }

    /// Restarts one controller or both, gracefully or not.
    fn restart_controllers(&mut self) {
        if self.ending().is_some() {
            return;
        }
        // A host that is lost together with all controllers only holds its step.
        let needs_witness = self.scenario.regression.is_some_and(Regression::takes_hosts_down);
        let spared = self.rng.below(CONTROLLERS + usize::from(!needs_witness));
        for slot in (0..CONTROLLERS).filter(|slot| *slot != spared) {
            self.cluster.observer.coverage.count("controller restarted");
            if self.rng.percent(50) {
                self.cluster.leave(slot, true);
            } else {
                self.power_cycle(slot);
            }
        }
    }

    /// Crashes an agent, and returns the time at which its supervisor restarts it.
    fn power_cycle(&mut self, slot: usize) -> Time {
        let (now, downtime) = (self.cluster.world.now, self.rng.duration(RESTART));
        self.cluster.observer.timeline.crashes.push(now);
        self.cluster.stop(slot, Some(downtime));
        now.plus(downtime)
    }

    /// Runs for a period, or until the rollout has ended.
    fn run_for(&mut self, period: Duration) {
        self.run_frames(period, Self::run_frame);
    }

    fn run_frames(&mut self, period: Duration, mut run_frame: impl FnMut(&mut Self, usize)) {
        let end = self.cluster.world.now.plus(period);
        while self.cluster.world.now < end
            && self.ending().is_none()
            && self.next_frame(&mut run_frame)
        {}
    }

    /// Runs the agents up to the next frame, and then each host's games. Returns false if the simulation is over.
    fn next_frame(&mut self, mut run_frame: impl FnMut(&mut Self, usize)) -> bool {
        let frame = self.cluster.world.now.plus(FRAME);
        self.cluster.after(FRAME, Event::Frame);
        while self.cluster.world.now < frame {
            let commands_count = self.cluster.observer.timeline.commands.len();
            if self.cluster.world.done || !self.cluster.step() {
                return false;
            }
            // C1 compares a command's claim with the fleet at the moment of its exit.
            if !self.is_large() || self.cluster.observer.timeline.commands.len() > commands_count {
                self.cluster.observe();
            }
        }
        self.cluster.slots().skip(CONTROLLERS).for_each(|slot| run_frame(self, slot));
        let now = self.cluster.world.now;
        let is_up = |game: &Game| {
            game.state == State::Ticking && now.since(game.since) >= known_limit::ALL_UP
        };
        if self.games.iter().flatten().all(is_up) {
            self.all_up_at = now;
        }
        self.cluster.observe();
        true
    }

    /// Returns the rollout's outcome and the leader's reason, if it has ended.
    fn ending(&self) -> Option<(Ending, String)> {
        let write = self.cluster.observer.timeline.writes.last()?;
        let directive = &write.directive;
        let has_spread =
            self.stops_at_second_step && directive.rollout.as_ref().is_some_and(|one| one.step > 0);
        let has_ended = matches!(write.writer, Writer::Controller(_))
            && (directive.rollout.is_none() || has_spread);
        let is_live = directive.target == self.target;
        let ending = if is_live { Ending::Completed } else { Ending::RolledBack };
        has_ended.then(|| (ending, directive.reason.clone()))
    }

    /// As [`Self::ending`], but a rollout that still runs counts as held.
    fn final_ending(&mut self) -> (Ending, String) {
        self.ending().unwrap_or_else(|| {
            let progress = self.cluster.node(0).map(|Node { process, core, now }| {
                process.control.progress(core, CHANNEL, now).detail
            });
            (Ending::Held, progress.unwrap_or_default())
        })
    }

    /// Returns whether the matches that a canary is compared with happened to be so short that they hide its crashes.
    /// A host is compared with its own, and a pod with those that ended during the rollout.
    fn has_short_matches(&self) -> bool {
        (CONTROLLERS..CONTROLLERS + self.canaries_count).any(|canary| {
            let compared = self.baseline_matches.iter().filter(|(slot, end, _)| {
                if self.scenario.has_pods { *end >= self.started_at } else { *slot == canary }
            });
            known_limit::hide_a_crash(&Vec::from_iter(compared.map(|one| one.2)), self.onset)
        })
    }

    /// Returns whether some server has been paused at every moment since the last step's bake time ended.
    fn has_endless_pauses(&self) -> bool {
        self.scenario.behavior == Behavior::Pauses
            && self.cluster.observer.timeline.writes.last().is_some_and(|write| {
                let step = write.directive.rollout.as_ref();
                step.is_some_and(|step| step.remaining_steps() == 0)
                    && self.all_up_at < write.at.plus(self.bake + SETTLING)
            })
    }

    fn record_result(&mut self) {
        let (ending, reason) = self.final_ending();
        let is_hidden = self.scenario.regression == Some(Regression::CrashLateInMatch)
            && ending == Ending::Completed
            && self.has_short_matches();
        let is_never_up = self.scenario.is_probed
            && self.scenario.allowed_endings() == [Ending::Completed]
            && self.has_endless_pauses();
        let elapsed = self.cluster.world.now.since(self.started_at);
        if self.scenario.behavior == Behavior::RareCrashes
            && self.is_large()
            && elapsed > self.planned() * 2
        {
            self.cluster
                .world
                .violate("C9", format!("{elapsed:?} for a plan of {:?}", self.planned()));
        }
        let (name, observer) = (self.scenario.name(), &mut self.cluster.observer);
        observer.coverage.count(format!("{name}: {ending:?}"));
        if self.scenario.allowed_endings() == [Ending::Completed] {
            observer.coverage.count("good versions");
            observer.coverage.count(format!("good versions {ending:?}"));
        }
        let mut allowed = self.scenario.allowed_endings();
        if self.scenario.cuts_off_match_pods() && is_known_limit(&observer.timeline) {
            observer.coverage.count(KNOWN_LIMIT);
            allowed = &[Ending::RolledBack];
        } else if is_hidden {
            observer.coverage.count(known_limit::SHORT_MATCHES);
            observer.timeline.outages.clear();
            allowed = &[Ending::Completed];
        } else if is_never_up {
            observer.coverage.count(known_limit::NEVER_ALL_UP);
            allowed = &[Ending::Held];
        }
        observer.timeline.rollout_result = Some(RolloutResult {
            at: self.cluster.world.now,
            version: self.target.clone(),
            allowed,
            ending,
            description: format!("{:?}: {reason}", self.scenario),
        });
    }
}

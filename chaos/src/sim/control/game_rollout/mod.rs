//! One staged rollout on a fleet whose games crash, hang and exit, while controllers restart.
//!
//! No operator intervenes, and the network and etcd are healthy, so the correct outcome is known.

mod deferral;
mod game;
mod regression;
mod scenario;

use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::{BundleRef, Step, Time};

use self::game::{FRAME, Game, RESTART, State};
use self::scenario::{Behavior, Regression, Scenario};
pub use self::scenario::{DEFERRAL_SEEDS, SCENARIOS_COUNT};
use super::client::{Intent, Request};
use super::cluster::{Cluster, Event};
use super::keys::Holder;
use super::lifecycle::LABEL;
use super::{CHANNELS, Config, Report, faults};
use crate::sim::rng::Rng;
use crate::timeline::{Ending, RolloutResult, Writer};

const CHANNEL: &str = CHANNELS[1];
/// The first slots hold controllers without games. The canaries follow.
const CONTROLLERS: usize = 2;
/// The controllers, two canaries and two hosts on the baseline.
const NODES_MIN: u32 = 6;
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
    target: BundleRef,
}

pub(super) fn run(seed: u64, config: &Config) -> Report {
    let mut rollout = GameRollout::new(seed, config);
    rollout.start_fleet();
    rollout.roll_out();
    rollout.record_result();
    rollout.cluster.into_report()
}

impl GameRollout {
    fn new(seed: u64, config: &Config) -> GameRollout {
        let (scenario, mut rng) = (Scenario::of(seed), Rng::new(seed, 32));
        let config = Config { nodes_max: config.nodes_max.max(NODES_MIN), ..config.clone() };
        let environment = faults::environment(&mut rng);
        let mut cluster = Cluster::vacant(seed, &config, environment, Rng::new(seed, 31));
        let bake_ms = rng.between(25_000, 45_000);
        let onset_ms = match scenario.regression {
            Some(Regression::CrashLoop | Regression::FailuresAroundRestart) => {
                rng.between(500, 3_000)
            }
            Some(Regression::AgentCrashLoop) => rng.between(2_000, 6_000),
            _ => rng.between(500, bake_ms),
        };
        let period_s = match scenario.behavior {
            Behavior::Crashes | Behavior::Pauses => rng.between(40, 300),
            _ => rng.between(6, 40),
        };
        GameRollout {
            target: cluster.versions.build(CHANNEL, None, &mut rng),
            games: vec![Vec::new(); cluster.slots().len()],
            period: Duration::from_secs(period_s),
            onset: Duration::from_millis(onset_ms),
            bake: Duration::from_millis(bake_ms),
            cluster,
            scenario,
            rng,
        }
    }

    fn tolerates_a_failure(&self) -> bool {
        self.scenario.regression == Some(Regression::FailuresAroundRestart)
    }

    /// Starts the agents and their games, and runs them on the baseline for a while.
    fn start_fleet(&mut self) {
        let canaries = if self.tolerates_a_failure() { 2 } else { 1 + self.rng.below(2) };
        for slot in self.cluster.slots() {
            let mut machine = self.cluster.dedicated_machine(CHANNEL, slot < CONTROLLERS);
            let is_canary = (CONTROLLERS..CONTROLLERS + canaries).contains(&slot);
            machine.labels = is_canary.then(|| LABEL.to_owned()).into_iter().collect();
            self.cluster.machines[slot] = Some(machine);
            self.cluster.start_on_new_disk(slot);
        }
        self.run_for(SETTLING);
        let target = self.cluster.versions.build(CHANNEL, None, &mut self.rng);
        self.submit(Intent::Release { target, strategy: None, watch: false });
        self.run_for(SETTLING);
        let is_observed = self.scenario.behavior != Behavior::Unobserved;
        let count = if is_observed { [1, 1, 2, 4][self.rng.below(4)] } else { 0 };
        let now = self.cluster.world.now;
        for games in &mut self.games[CONTROLLERS..] {
            games.resize_with(count, || Game::starting_at(now.plus(self.rng.around(SETTLING))));
        }
        let (name, GameRollout { period, bake, .. }) = (self.scenario.name(), &*self);
        let line = format!("{name} every {period:?}; {count} games per host, bake time {bake:?}");
        self.cluster.log(line);
        let warm_up = self.rng.between(30, 120);
        self.run_for(Duration::from_secs(warm_up));
    }

    fn roll_out(&mut self) {
        let mut strategy = plan::strategy(vec![Step::Label(LABEL.to_owned())], self.bake).ok();
        if let Some(strategy) = &mut strategy {
            strategy.gates.failing_max = self.tolerates_a_failure().into();
        }
        self.submit(Intent::Release { target: self.target.clone(), strategy, watch: false });
        if !self.tolerates_a_failure() && self.rng.percent(40) {
            let delay = self.rng.duration((SETTLING, self.bake));
            self.run_for(delay);
            self.restart_controllers();
        }
        let may_be_held = self.scenario.allowed_endings().contains(&Ending::Held);
        self.run_for(if may_be_held { self.bake * 4 } else { ROLLOUT_MAX });
    }

    fn submit(&mut self, intent: Intent) {
        self.cluster.submit(0, Request { holder: Holder::Admin, channel: CHANNEL, intent });
    }

    /// Restarts one controller or both, gracefully or not.
    fn restart_controllers(&mut self) {
        if self.ending().is_some() {
            return;
        }
        let spared = self.rng.below(CONTROLLERS + 1);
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
        let end = self.cluster.world.now.plus(period);
        while self.cluster.world.now < end && self.ending().is_none() {
            let frame = self.cluster.world.now.plus(FRAME);
            self.cluster.after(FRAME, Event::Frame);
            while self.cluster.world.now < frame {
                if self.cluster.world.done || !self.cluster.step() {
                    return;
                }
                self.cluster.observe();
            }
            self.cluster.slots().skip(CONTROLLERS).for_each(|slot| self.run_frame(slot));
            self.cluster.observe();
        }
    }

    /// Runs one frame of a host's games, and reports their state to its agent.
    fn run_frame(&mut self, slot: usize) {
        let (now, behavior) = (self.cluster.world.now, self.scenario.behavior);
        for index in 0..self.games[slot].len() {
            if self.games[slot][index].run_frame(behavior, self.period, &mut self.rng, now) {
                self.cluster.log(format!("a game crashes on {}", self.cluster.name(slot)));
                self.count_crash(slot);
            }
        }
        self.apply_regression(slot);
        self.apply_deferral(slot);
        let Some(process) = &mut self.cluster.processes[slot] else { return };
        let running = self.games[slot].iter().filter(|game| game.state != State::Down);
        process.host.games.running = running.clone().count() as u32;
        let awake = running.filter(|game| game.state != State::Idle);
        process.host.games.oldest_progress = awake.map(|game| game.last_progress).min();
    }

    fn count_crash(&mut self, slot: usize) {
        if let Some(process) = &mut self.cluster.processes[slot] {
            process.host.games.unclean_exits += 1;
        }
    }

    /// Returns the rollout's outcome and the leader's reason, if it has ended.
    fn ending(&self) -> Option<(Ending, String)> {
        let write = self.cluster.observer.timeline.writes.last()?;
        let directive = &write.directive;
        let has_ended =
            matches!(write.writer, Writer::Controller(_)) && directive.rollout.is_none();
        let is_live = directive.target == self.target;
        let ending = if is_live { Ending::Completed } else { Ending::RolledBack };
        has_ended.then(|| (ending, directive.reason.clone()))
    }

    fn record_result(&mut self) {
        let (ending, reason) = self.ending().unwrap_or_else(|| {
            let status = self.cluster.node(0).map(|mut node| node.status());
            (Ending::Held, status.unwrap_or_default().problems.join("; "))
        });
        let (name, observer) = (self.scenario.name(), &mut self.cluster.observer);
        observer.coverage.count(format!("{name}: {ending:?}"));
        if self.scenario.allowed_endings() == [Ending::Completed] {
            observer.coverage.count("good versions");
            observer.coverage.count(format!("good versions {ending:?}"));
        }
        observer.timeline.rollout_result = Some(RolloutResult {
            at: self.cluster.world.now,
            version: self.target.clone(),
            allowed: self.scenario.allowed_endings(),
            ending,
            description: format!("{name}: {reason}"),
        });
    }
}

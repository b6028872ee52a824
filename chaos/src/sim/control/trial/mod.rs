//! A trial: one staged rollout on a fleet whose games crash, hang and exit, while controllers restart.
//!
//! Nobody intervenes, and the network and etcd work, so the correct outcome of the rollout is known.

mod game;
mod harm;
mod scenario;

use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::{BundleRef, Step, Time};

use self::game::{FRAME, Game, RESTART, State};
pub use self::scenario::SCENARIOS_COUNT;
use self::scenario::{Habit, Harm, Scenario};
use super::client::{Intent, Request};
use super::cluster::{Cluster, Event};
use super::keys::Holder;
use super::lifecycle::LABEL;
use super::{CHANNELS, Config, Report, faults};
use crate::sim::chance::Chance;
use crate::timeline::{Ending, Verdict, Writer};

const CHANNEL: &str = CHANNELS[1];
/// The first slots hold controllers without games. The canaries follow.
const CONTROLLERS: usize = 2;
/// The controllers, two canaries and two hosts on the baseline.
const NODES_MIN: u32 = 6;
/// The time that the fleet gets to form, and then to serve its first version.
const SETTLING: Duration = Duration::from_secs(5);
/// The time after which a rollout that should end counts as held.
const ROLLOUT_MAX: Duration = Duration::from_secs(600);

struct Trial {
    cluster: Cluster,
    scenario: Scenario,
    /// Separate from the cluster's, so that a change of the control plane leaves the games as they are.
    chance: Chance,
    /// The games of each slot.
    games: Vec<Vec<Game>>,
    /// The mean time between two occurrences of the habit in one game.
    period: Duration,
    /// The time from loading the new version to its harm.
    onset: Duration,
    bake: Duration,
    target: BundleRef,
}

/// Runs the trial of a seed.
pub(super) fn run(seed: u64, config: &Config) -> Report {
    let mut trial = Trial::new(seed, config);
    trial.start_fleet();
    trial.roll_out();
    trial.record_verdict();
    trial.cluster.into_report()
}

impl Trial {
    fn new(seed: u64, config: &Config) -> Trial {
        let (scenario, mut chance) = (Scenario::of(seed), Chance::new(seed, 32));
        let config = Config { nodes_max: config.nodes_max.max(NODES_MIN), ..config.clone() };
        let environment = faults::environment(&mut chance);
        let mut cluster = Cluster::vacant(seed, &config, environment, Chance::new(seed, 31));
        let bake_ms = chance.between(25_000, 45_000);
        let onset_ms = match scenario.harm {
            Some(Harm::CrashLoop | Harm::FailuresAroundRestart) => chance.between(500, 3_000),
            Some(Harm::AgentCrashLoop) => chance.between(2_000, 6_000),
            _ => chance.between(500, bake_ms),
        };
        let period_s = match scenario.habit {
            Habit::Crashes | Habit::Pauses => chance.between(40, 300),
            _ => chance.between(6, 40),
        };
        Trial {
            target: cluster.versions.build(CHANNEL, None, &mut chance),
            games: vec![Vec::new(); cluster.slots().len()],
            period: Duration::from_secs(period_s),
            onset: Duration::from_millis(onset_ms),
            bake: Duration::from_millis(bake_ms),
            cluster,
            scenario,
            chance,
        }
    }

    fn tolerates_a_failure(&self) -> bool {
        self.scenario.harm == Some(Harm::FailuresAroundRestart)
    }

    /// Starts the agents and their games, and runs them on the baseline for a while.
    fn start_fleet(&mut self) {
        let canaries = if self.tolerates_a_failure() { 2 } else { 1 + self.chance.below(2) };
        for slot in self.cluster.slots() {
            let mut machine = self.cluster.dedicated_machine(CHANNEL, slot < CONTROLLERS);
            let is_canary = (CONTROLLERS..CONTROLLERS + canaries).contains(&slot);
            machine.labels = is_canary.then(|| LABEL.to_owned()).into_iter().collect();
            self.cluster.machines[slot] = Some(machine);
            self.cluster.start_on_new_disk(slot);
        }
        self.play(SETTLING);
        let target = self.cluster.versions.build(CHANNEL, None, &mut self.chance);
        self.submit(Intent::Release { target, pace: None, watch: false });
        self.play(SETTLING);
        let is_observed = self.scenario.habit != Habit::Unobserved;
        let count = if is_observed { [1, 1, 2, 4][self.chance.below(4)] } else { 0 };
        let now = self.cluster.world.now;
        for games in &mut self.games[CONTROLLERS..] {
            games.resize_with(count, || Game::starting_at(now.plus(self.chance.around(SETTLING))));
        }
        let (name, Trial { period, bake, .. }) = (self.scenario.name(), &*self);
        let line = format!("{name} every {period:?}; {count} games per host, bake time {bake:?}");
        self.cluster.log(line);
        let warm_up = self.chance.between(30, 120);
        self.play(Duration::from_secs(warm_up));
    }

    fn roll_out(&mut self) {
        let mut pace = plan::strategy(vec![Step::Label(LABEL.to_owned())], self.bake).ok();
        if let Some(pace) = &mut pace {
            pace.gates.failing_max = self.tolerates_a_failure().into();
        }
        self.submit(Intent::Release { target: self.target.clone(), pace, watch: false });
        if !self.tolerates_a_failure() && self.chance.percent(40) {
            let delay = self.chance.duration((SETTLING, self.bake));
            self.play(delay);
            self.restart_controllers();
        }
        let may_be_held = self.scenario.allowed().contains(&Ending::Held);
        self.play(if may_be_held { self.bake * 4 } else { ROLLOUT_MAX });
    }

    fn submit(&mut self, intent: Intent) {
        self.cluster.submit(0, Request { holder: Holder::Admin, channel: CHANNEL, intent });
    }

    /// Restarts one controller or both, gracefully or not.
    fn restart_controllers(&mut self) {
        if self.ending().is_some() {
            return;
        }
        let spared = self.chance.below(CONTROLLERS + 1);
        for slot in (0..CONTROLLERS).filter(|slot| *slot != spared) {
            self.cluster.observer.coverage.count("controller restarted");
            if self.chance.percent(50) {
                self.cluster.leave(slot, true);
            } else {
                self.power_cycle(slot);
            }
        }
    }

    /// Crashes an agent, and returns when its supervisor will restart it.
    fn power_cycle(&mut self, slot: usize) -> Time {
        let (now, downtime) = (self.cluster.world.now, self.chance.duration(RESTART));
        self.cluster.observer.timeline.crashes.push(now);
        self.cluster.stop(slot, Some(downtime));
        now.plus(downtime)
    }

    /// Runs for a period, or until the rollout has ended.
    fn play(&mut self, period: Duration) {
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
            self.cluster.slots().skip(CONTROLLERS).for_each(|slot| self.play_frame(slot));
            self.cluster.observe();
        }
    }

    /// Plays a frame of a host's games, and shows them to its agent.
    fn play_frame(&mut self, slot: usize) {
        let (now, habit) = (self.cluster.world.now, self.scenario.habit);
        for index in 0..self.games[slot].len() {
            if self.games[slot][index].play(habit, self.period, &mut self.chance, now) {
                self.cluster.log(format!("a game vanishes on {}", self.cluster.name(slot)));
                self.vanished(slot);
            }
        }
        self.harm(slot);
        let Some(process) = &mut self.cluster.processes[slot] else { return };
        let running = self.games[slot].iter().filter(|game| game.state != State::Down);
        process.host.games.running = running.clone().count() as u32;
        let awake = running.filter(|game| game.state != State::Idle);
        process.host.games.progressed = awake.map(|game| game.progressed).min();
    }

    fn vanished(&mut self, slot: usize) {
        if let Some(process) = &mut self.cluster.processes[slot] {
            process.host.games.vanished += 1;
        }
    }

    /// The end of the rollout and the leader's reason, if it has ended.
    fn ending(&self) -> Option<(Ending, String)> {
        let write = self.cluster.observer.timeline.writes.last()?;
        let directive = &write.directive;
        let has_ended =
            matches!(write.writer, Writer::Controller(_)) && directive.rollout.is_none();
        let is_live = directive.target == self.target;
        let ending = if is_live { Ending::Completed } else { Ending::RolledBack };
        has_ended.then(|| (ending, directive.reason.clone()))
    }

    fn record_verdict(&mut self) {
        let (ending, reason) = self.ending().unwrap_or_else(|| {
            let status = self.cluster.node(0).map(|mut node| node.status());
            (Ending::Held, status.unwrap_or_default().problems.join("; "))
        });
        let (name, observer) = (self.scenario.name(), &mut self.cluster.observer);
        observer.coverage.count(format!("{name}: {ending:?}"));
        if self.scenario.harm.is_none() {
            observer.coverage.count("good versions");
            observer.coverage.count(format!("good versions {ending:?}"));
        }
        observer.timeline.verdict = Some(Verdict {
            at: self.cluster.world.now,
            version: self.target.clone(),
            allowed: self.scenario.allowed(),
            ending,
            description: format!("{name}: {reason}"),
        });
    }
}

//! One host's games as its agent sees them, the replacement of pods, and the disturbances of ordinary life.

use std::time::Duration;

use cairn_control::probe::{Probe, Tolerance};
use cairn_gossip::Time;
use cairn_types::liveness::{Server, ServerState};

use super::game::{FRAME, Game, RESTART, State};
use super::scenario::Disturbance;
use super::{CHANNEL, CONTROLLERS, GameRollout};

pub(super) const PROBE_PERIOD: Duration = Duration::from_secs(1);
pub(super) const TOLERANCE: Tolerance =
    Tolerance { grace: Duration::from_secs(60), threshold: None };
const JOB_PERIOD: Duration = Duration::from_secs(2);
/// The length of an outage, and of each run during it.
pub(super) const OUTAGE: Duration = Duration::from_secs(15);
pub(super) const OUTAGE_RUN: Duration = Duration::from_secs(2);
/// The time that a server is down in a deploy.
const DEPLOY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(20));
/// Number of ended processes that an agent lists.
pub(super) const ENDED_MAX: usize = 16;

/// Returns whether this frame is the first at or after `at`.
pub(super) fn is_reached(at: Time, now: Time) -> bool {
    at <= now && now.since(at) < FRAME
}

impl GameRollout {
    /// Runs one frame of a host's games, and reports their state to its agent.
    pub(super) fn run_frame(&mut self, slot: usize) {
        let (now, behavior) = (self.cluster.world.now, self.scenario.behavior);
        for index in 0..self.games[slot].len() {
            let game = &mut self.games[slot][index];
            if let Some(state) = game.run_frame(behavior, self.period, &mut self.rng, now) {
                let length = now.since(game.started.unwrap_or(now));
                if self.served_duration(slot).is_none() {
                    self.baseline_matches.push((slot, now, length));
                }
                self.report_ending(slot, index, state);
            }
        }
        self.cut_off_site();
        self.apply_disturbance(slot);
        self.apply_regression(slot);
        self.apply_deferral(slot);
        self.report_games(slot);
        if self.scenario.has_pods {
            self.replace_pod(slot);
        }
    }

    /// Ends a game without an orderly exit. It restarts at `until`.
    pub(super) fn end_game(&mut self, slot: usize, index: usize, until: Option<Time>) {
        if self.games[slot][index].state != State::Down {
            self.games[slot][index].enter(State::Down, until, self.cluster.world.now);
            self.report_ending(slot, index, ServerState::Ended);
        }
    }

    fn report_ending(&mut self, slot: usize, index: usize, state: ServerState) {
        self.cluster.log(format!("a game is {state:?} on {}", self.cluster.name(slot)));
        let server = self.server(slot, index).filter(|_| !self.scenario.is_probed);
        if let Some(process) = &mut self.cluster.processes[slot] {
            process.host.games.ended.extend(server.map(|server| Server { state, ..server }));
        }
    }

    /// Returns the latest run of a game with an SDK. All games of the fleet are the same program.
    fn server(&self, slot: usize, index: usize) -> Option<Server> {
        let (game, now) = (&self.games[slot][index], self.cluster.world.now);
        let (connected, _) = self.cluster.processes[slot].as_ref()?.host.games.frames?;
        let quiet_for = now.since(game.last_progress).max(Duration::from_nanos(1));
        Some(Server {
            id: game.started?.0 * 8 + index as u64,
            name: "game".to_owned(),
            age: now.since(game.started?.max(connected)),
            quiet_for: if game.state == State::Idle { Duration::ZERO } else { quiet_for },
            ..Server::default()
        })
    }

    fn report_games(&mut self, slot: usize) {
        let (now, games) = (self.cluster.world.now, &self.games[slot]);
        let is_connected =
            |index: &usize| games[*index].state != State::Down && !self.scenario.is_probed;
        let running =
            (0..games.len()).filter(is_connected).filter_map(|index| self.server(slot, index));
        let running = running.collect();
        let process = self.cluster.processes[slot].as_mut();
        let Some(host) = process.map(|one| &mut one.host).filter(|host| !host.is_leaving) else {
            return;
        };
        let seen = &mut host.games;
        let (first, _) = seen.frames.unwrap_or((now, now));
        (seen.running, seen.frames) = (running, Some((first, now)));
        seen.ended.drain(..seen.ended.len().saturating_sub(ENDED_MAX));
        let is_due = now.since(first).as_nanos() % PROBE_PERIOD.as_nanos() < FRAME.as_nanos();
        let Some(live) = host.serving.get(CHANNEL).filter(|_| self.scenario.is_probed) else {
            return;
        };
        for (index, game) in games.iter().enumerate() {
            if index == seen.probes.len() {
                seen.probes.push(Probe::new(format!("instance {index}"), TOLERANCE, false));
            }
            if is_due {
                let is_healthy = matches!(game.state, State::Ticking | State::Idle);
                let result = if is_healthy { Ok(()) } else { Err("refused".to_owned()) };
                seen.probes[index].record(live.digest, now, result);
            }
        }
    }

    /// Stops a sidecar whose game has ended, often before its next probe, and starts the next pod.
    fn replace_pod(&mut self, slot: usize) {
        let now = self.cluster.world.now;
        let Some(game) = self.games[slot].first_mut() else { return };
        if self.cluster.machines[slot].is_none() {
            *game = Game::starting_at(now.plus(self.rng.duration(RESTART) * 2));
            self.start_host(slot);
        } else if game.state == State::Down && game.started.is_some() {
            game.enter(State::Down, None, now);
            if self.rng.percent(30) {
                self.cluster.leave(slot, false);
            }
        }
    }

    fn apply_disturbance(&mut self, slot: usize) {
        let (Some(disturbance), Some(at)) = (self.scenario.disturbance, self.disturbed_at) else {
            return;
        };
        let now = self.cluster.world.now;
        let turn = self.bake * (slot - CONTROLLERS) as u32 / self.games.len() as u32;
        for index in 0..self.games[slot].len() {
            let is_old = now.since(self.games[slot][index].since) >= OUTAGE_RUN;
            let downtime = match disturbance {
                Disturbance::Deploy if is_reached(at, now) => DEPLOY,
                Disturbance::RollingUpdate if is_reached(at.plus(turn), now) => DEPLOY,
                Disturbance::EarlierDeploy if is_reached(at, now) => RESTART,
                Disturbance::Outage | Disturbance::EarlierOutage
                    if (at..at.plus(OUTAGE)).contains(&now) && is_old =>
                {
                    RESTART
                }
                _ => continue,
            };
            let until = now.plus(self.rng.duration(downtime));
            self.end_game(slot, index, Some(until));
        }
        let has_job = disturbance == Disturbance::Jobs
            && now >= at
            && now.since(at).as_nanos() % JOB_PERIOD.as_nanos() < FRAME.as_nanos()
            && self.games[slot].iter().any(|game| game.state != State::Down);
        if let Some(process) = self.cluster.processes[slot].as_mut().filter(|_| has_job) {
            let (name, state) = ("game".to_owned(), ServerState::Ended);
            let job = Server { id: now.0 * 8 + 7, name, state, age: FRAME, ..Server::default() };
            process.host.games.ended.push(job);
        }
    }
}

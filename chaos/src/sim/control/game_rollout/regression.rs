//! The regressions that the new version causes.

use std::time::Duration;

use cairn_gossip::Time;

use super::game::{RESTART, State};
use super::scenario::Regression;
use super::{CHANNEL, CONTROLLERS, GameRollout};
use crate::sim::control::versions::Flaw;
use crate::timeline::{Outage, STORAGE_LATENCY};

/// Slot of the affected canary in single-canary scenarios.
const VICTIM: usize = CONTROLLERS;

impl GameRollout {
    /// Applies the scenario's regression on a host, if it is due.
    pub(super) fn apply_regression(&mut self, slot: usize) {
        let (Some(regression), Some(served)) =
            (self.scenario.regression, self.served_duration(slot))
        else {
            return;
        };
        if served < self.onset {
            return;
        }
        let (now, games) = (self.cluster.world.now, 0..self.games[slot].len());
        let is_first = slot == VICTIM && self.cluster.observer.timeline.outages.is_empty();
        match regression {
            Regression::CrashLoop | Regression::CrashLater | Regression::CrashLateInMatch => {
                for index in games {
                    let game = &self.games[slot][index];
                    if game.state == State::Ticking && now.since(game.since) >= self.onset {
                        self.crash_game(slot, index, true);
                    }
                }
            }
            Regression::CrashOnce | Regression::CrashPermanently if is_first => {
                games.for_each(|index| {
                    self.crash_game(slot, index, regression == Regression::CrashOnce)
                });
            }
            Regression::OneOfTwoDies if is_first => self.crash_game(slot, 0, false),
            Regression::Hang if is_first => {
                self.games[slot][0].enter(State::Hung, None, now);
                self.record_outage(slot, "a game hung", None);
            }
            Regression::AgentCrash if is_first => self.crash_agent(slot),
            Regression::AgentCrashLoop if slot == VICTIM => self.crash_agent(slot),
            Regression::FailuresAroundRestart => self.fail_around_restart(slot),
            loss if loss.takes_hosts_down() => self.take_down(slot, loss),
            _ => {}
        }
    }

    /// Returns the time for which a host's agent has served the new version, if it does.
    pub(super) fn served_duration(&self, slot: usize) -> Option<Duration> {
        let process = self.cluster.processes[slot].as_ref()?;
        let since = *process.host.serving_since.get(CHANNEL)?;
        let serves = process.truth.serves(CHANNEL, &self.target.digest);
        serves.then(|| self.cluster.world.now.since(since))
    }

    fn crash_game(&mut self, slot: usize, index: usize, restarts: bool) {
        let now = self.cluster.world.now;
        let until = restarts.then(|| now.plus(self.rng.duration(RESTART)));
        self.end_game(slot, index, until);
        self.record_outage(slot, "a game crashed", until);
    }

    fn crash_agent(&mut self, slot: usize) {
        let restart_at = self.power_cycle(slot);
        self.record_outage(slot, "the agent crashed", Some(restart_at));
    }

    fn fail_around_restart(&mut self, slot: usize) {
        let (now, timeline) = (self.cluster.world.now, &self.cluster.observer.timeline);
        match (timeline.failures.as_slice(), timeline.crashes.is_empty()) {
            ([], _) if slot == VICTIM => self.fail_gate(slot),
            ([first], true) if now.since(first.at) > STORAGE_LATENCY => {
                for slot in self.cluster.slots() {
                    self.power_cycle(slot);
                }
            }
            ([_], false) if slot == VICTIM + 1 => self.fail_gate(slot),
            _ => {}
        }
    }

    /// Fails a gate until the agent restarts.
    fn fail_gate(&mut self, slot: usize) {
        let Some(process) = &mut self.cluster.processes[slot] else { return };
        process.host.failing_until.insert(CHANNEL.to_owned(), Time(u64::MAX));
        self.cluster.record_failure(slot, CHANNEL, self.target.digest, Flaw::FailsUntilRestart);
    }

    pub(super) fn record_outage(&mut self, slot: usize, fault: &str, until: Option<Time>) {
        let description = format!("{fault} on {}", self.cluster.name(slot));
        self.cluster.log(description.clone());
        let (digest, from) = (self.target.digest, self.cluster.world.now);
        self.cluster.observer.timeline.outages.push(Outage { description, digest, from, until });
    }
}

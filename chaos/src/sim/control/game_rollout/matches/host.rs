//! One frame of a host or pod: its runs end, are reported to the agent, and are replaced.

use std::time::Duration;

use super::super::game::RESTART;
use super::super::host::{ENDED_MAX, OUTAGE, OUTAGE_RUN, is_reached};
use super::super::{CONTROLLERS, GameRollout};
use super::row::Incident;
use super::run::{Exit, Run};
use super::{CanaryEnding, Matches};

/// The time from a drain until the machine vanishes.
const DRAIN: Duration = Duration::from_secs(3);
/// The time between the allocations of one host's servers in a rush.
const RUSH_GAP: Duration = Duration::from_secs(3);

impl Matches {
    pub(super) fn run_frame(&mut self, fleet: &mut GameRollout, slot: usize) {
        let now = fleet.cluster.world.now;
        let is_victim = self.row.incident == Some(Incident::Drain) && slot == CONTROLLERS;
        let drained_at = fleet.disturbed_at.filter(|at| is_victim && *at <= now);
        if drained_at.is_some_and(|at| is_reached(at.plus(DRAIN), now)) {
            fleet.cluster.crash(slot, true);
        } else if drained_at.is_none() && fleet.cluster.machines[slot].is_none() {
            fleet.start_host(slot);
        }
        // A game needs its agent and a version to start.
        let process = fleet.cluster.processes[slot].as_ref();
        if process.is_none_or(|process| process.host.is_leaving || process.host.serving.is_empty())
        {
            return;
        }
        for index in 0..self.runs[slot].len() {
            if self.runs[slot][index].is_none() && drained_at.is_none() {
                let is_companion = if self.row.has_pods { slot % 3 == 1 } else { index == 0 };
                let started = now.plus(fleet.rng.duration(RESTART));
                self.runs[slot][index] =
                    Some(Run::draw(self.row, is_companion, started, &mut fleet.rng));
            }
            self.stop_if_due(fleet, slot, index);
        }
        self.report(fleet, slot);
        for run in &mut self.runs[slot] {
            if run.take_if(|run| run.has_exited(now)).is_some() && self.row.has_pods {
                fleet.cluster.leave(slot, false);
            }
        }
    }

    fn stop_if_due(&mut self, fleet: &mut GameRollout, slot: usize, index: usize) {
        let now = fleet.cluster.world.now;
        let run = self.runs[slot][index].as_mut();
        let Some(run) = run.filter(|run| run.started <= now && run.stopped.is_none()) else {
            return;
        };
        let turn = fleet.bake * (slot - CONTROLLERS) as u32 / fleet.cluster.slots().len() as u32;
        let forced =
            self.row.incident.zip(fleet.disturbed_at).and_then(|(incident, at)| match incident {
                Incident::Deploy => is_reached(at, now).then_some(Exit::Signal),
                Incident::RollingDeploy => is_reached(at.plus(turn), now).then_some(Exit::Signal),
                Incident::Outage => {
                    let is_old = now.since(run.started) >= OUTAGE_RUN;
                    (is_old && (at..at.plus(OUTAGE)).contains(&now)).then_some(Exit::Signal)
                }
                Incident::Drain => (slot == CONTROLLERS && at <= now).then_some(Exit::Closed),
                Incident::Rush => None,
            });
        let has_target = fleet.served_duration(slot).is_some();
        let rush = fleet.disturbed_at.filter(|_| self.row.incident == Some(Incident::Rush));
        if has_target
            && rush.is_some_and(|at| is_reached(at.plus(turn / 2 + RUSH_GAP * index as u32), now))
        {
            run.allocate(self.row, now, &mut fleet.rng);
        }
        let harm = if has_target { run.harmful_exit(now) } else { None };
        let Some(exit) = harm.or(forced).or(run.planned_exit(now)) else { return };
        run.stopped = Some((now, exit));
        self.has_drained_game |= self.row.incident == Some(Incident::Drain) && forced.is_some();
        let name = fleet.cluster.name(slot);
        fleet
            .cluster
            .log(format!("a run ends on {name} after {:?}: {exit:?}", now.since(run.started)));
        if has_target {
            self.canary_endings.push(CanaryEnding { at: now, is_harmed: harm.is_some() });
        } else {
            self.baseline_endings_count += 1;
        }
    }

    fn report(&self, fleet: &mut GameRollout, slot: usize) {
        let now = fleet.cluster.world.now;
        let Some(process) = &mut fleet.cluster.processes[slot] else { return };
        let seen = &mut process.host.games;
        seen.frames.get_or_insert((now, now)).1 = now;
        seen.running.clear();
        for run in self.runs[slot].iter().flatten().filter(|run| run.started <= now) {
            let server = run.as_seen_by_agent(now);
            seen.ended.retain(|ended| ended.id != server.id);
            if server.is_running() { &mut seen.running } else { &mut seen.ended }.push(server);
        }
        seen.running.sort_unstable_by_key(|server| server.id);
        seen.ended.drain(..seen.ended.len().saturating_sub(ENDED_MAX));
    }
}

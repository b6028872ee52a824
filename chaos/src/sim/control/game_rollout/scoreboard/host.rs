//! One frame of a host or pod: its processes, the incident, and what its agent sees.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cairn_control::probe::Probe;
use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::Server;

use super::super::game::FRAME;
use super::super::host::{ENDED_MAX, PROBE_PERIOD, TOLERANCE, is_reached};
use super::super::{CHANNEL, CONTROLLERS, GameRollout};
use super::case::{Case, Exit, Harm, Incident, Place, Program};
use super::seat::{Frame, Seat};
use crate::sim::rng::Rng;
use crate::sim::world::SimEvent;

const SEATS_PER_HOST: usize = 4;
const POWER_LOSS: Duration = Duration::from_secs(25);
const BURST: Duration = Duration::from_secs(4);
const SHORT_OUTAGE: Duration = Duration::from_secs(20);
const FOR_GOOD: Duration = Duration::from_secs(86_400);
const SHORT_PARTITION: Duration = Duration::from_secs(20);
const LONG_PARTITION: Duration = Duration::from_secs(90);
/// It ends before a late crash would have come, so that every canary's server is replaced before it crashes.
const ROLLING_UPDATE: Duration = Duration::from_secs(12);
/// The time for which a host survives a version that kills it. It dies after an incident has begun.
const KILL_ONSET: Duration = Duration::from_secs(12);
/// The time until a new machine replaces one that the version has killed.
const REPLACEMENT: Duration = Duration::from_secs(60);
/// The time from a host's start until its first job.
const FIRST_JOB: Duration = Duration::from_secs(15);

pub(super) struct Hosts {
    case: Case,
    /// The version that has the case's harm.
    version: Digest,
    /// By slot. A host without seats is gone for good.
    seats: Vec<Vec<Seat>>,
    pub(super) incident_at: Option<Time>,
    /// Whether the incident has found its one canary.
    has_victim: bool,
    /// The runs in the first step of the first attempt, by slot and start, and whether each got the version.
    pub(super) first_runs: BTreeMap<(usize, Time), bool>,
    pub(super) is_first_step: bool,
    pub(super) is_last_step: bool,
}

impl Hosts {
    pub(super) fn new(case: Case, fleet: &GameRollout) -> Hosts {
        let now = fleet.cluster.world.now;
        let has_job = case.program == Program::Job;
        let count = match case.place {
            Place::Hosts | Place::TenHosts => SEATS_PER_HOST,
            Place::Sidecars | Place::Share { .. } => 1 + usize::from(has_job),
        };
        let seat = |slot: usize, index: usize| {
            let rng = Rng::new(slot as u64 + 1_000 * case.seed, index as u64);
            match (has_job, index) {
                (true, 0) => Seat::new(Program::Job, case.harm, slot, rng, now.plus(FIRST_JOB)),
                (true, _) => Seat::new(Program::Supervised, Harm::None, 0, rng, now),
                (false, _) => {
                    let mut seat = Seat::new(case.program, case.harm, slot + index, rng, now);
                    let has_label = slot < CONTROLLERS + fleet.canaries_count;
                    seat.is_shop = index == 0 && case.incident.has_shop(has_label);
                    seat
                }
            }
        };
        let seats = fleet.cluster.slots();
        let seats = seats.map(|slot| (0..count).map(|index| seat(slot, index)).collect()).collect();
        Hosts {
            case,
            version: fleet.target.digest,
            seats,
            incident_at: None,
            has_victim: false,
            first_runs: BTreeMap::new(),
            is_first_step: false,
            is_last_step: false,
        }
    }

    pub(super) fn run_frame(&mut self, fleet: &mut GameRollout, slot: usize) {
        let frame = self.frame(fleet, slot);
        if self.incident_at.is_some_and(|at| is_reached(at, frame.now)) {
            self.apply_incident(fleet, slot);
        }
        if self.case.incident == Incident::RollingUpdate {
            self.update_in_turn(fleet, slot);
        }
        if self.is_killed_by_version(slot, frame) {
            self.stop_host(fleet, slot, None, REPLACEMENT);
        }
        let is_due = |seat: &Seat| seat.starts_at.is_some_and(|at| at <= frame.now);
        if fleet.cluster.machines[slot].is_none() && self.seats[slot].iter().any(is_due) {
            fleet.start_host(slot);
        }
        // A game needs its agent and a version to start.
        let process = fleet.cluster.processes[slot].as_ref();
        if process.is_none_or(|process| process.host.is_leaving || process.host.serving.is_empty())
        {
            return;
        }
        let Case { program, place, .. } = self.case;
        for index in 0..self.seats[slot].len() {
            let Some(exit) = self.seats[slot][index].run_frame(frame) else { continue };
            self.end(fleet, slot, index, exit);
            if program == Program::Unsupervised && !place.has_pods() {
                self.seats[slot][index].starts_at = None;
            } else if (program == Program::Unsupervised || program.plays_matches())
                && place.has_pods()
            {
                return fleet.cluster.leave(slot, false);
            }
        }
        for seat in self.seats[slot].iter().filter(|_| self.is_first_step) {
            let Some(started) = seat.started() else { continue };
            *self.first_runs.entry((slot, started)).or_default() |=
                frame.exposure.is_some() && !seat.is_pinned();
        }
        if let Some(process) = &mut fleet.cluster.processes[slot]
            && let Some(live) = process.host.serving.get(CHANNEL)
        {
            let served = self.seats[slot].iter_mut().filter_map(|seat| seat.serve(frame));
            for (name, requests) in served.filter(|(_, requests)| *requests != Default::default()) {
                process.host.games.requests.add(
                    live.digest,
                    name,
                    &requests,
                    frame.now.as_millis(),
                );
            }
        }
        self.report(fleet, slot, frame);
    }

    /// Restarts the processes that are hung or dead, as an operator would before releasing a fix.
    pub(super) fn restart_broken(&mut self, fleet: &mut GameRollout) {
        for slot in fleet.cluster.slots().skip(CONTROLLERS) {
            for index in 0..self.seats[slot].len() {
                if !self.seats[slot][index].is_working() {
                    self.end(fleet, slot, index, Exit::Signal);
                }
            }
        }
    }

    fn frame(&self, fleet: &GameRollout, slot: usize) -> Frame {
        let now = fleet.cluster.world.now;
        let has_label = slot < CONTROLLERS + fleet.canaries_count;
        let failing_for = match self.case.incident {
            Incident::Burst if slot == CONTROLLERS => BURST,
            Incident::ShortOutage | Incident::ShortHang | Incident::EarlierOutage => SHORT_OUTAGE,
            Incident::EarlierBurst if has_label => SHORT_OUTAGE,
            Incident::FailingHost if slot == CONTROLLERS => FOR_GOOD,
            Incident::LongOutage | Incident::LongHang => FOR_GOOD,
            _ => Duration::ZERO,
        };
        Frame {
            now,
            incident: self.case.incident,
            is_failing: self
                .incident_at
                .is_some_and(|at| (at..at.plus(failing_for)).contains(&now)),
            has_label,
            is_first_canary: slot == CONTROLLERS,
            is_last_step: self.is_last_step,
            has_players: self.case.incident != Incident::NoPlayers || self.incident_at.is_none(),
            exposure: fleet.served_duration(slot).filter(|_| fleet.target.digest == self.version),
            normal_exit: self.case.exit,
        }
    }

    fn end(&mut self, fleet: &mut GameRollout, slot: usize, index: usize, exit: Exit) {
        let frame = self.frame(fleet, slot);
        let Some(server) = self.seats[slot][index].end(exit, frame) else { return };
        let host = fleet.cluster.name(slot);
        fleet
            .cluster
            .log(format!("{} ends on {host} after {:?}: {exit:?}", server.name, server.age));
        if let Some(process) = &mut fleet.cluster.processes[slot] {
            let server = in_seat(index, server);
            process.host.games.running.retain(|running| running.id != server.id);
            process.host.games.ended.push(server);
        }
    }

    fn apply_incident(&mut self, fleet: &mut GameRollout, slot: usize) {
        let Case { incident, place, program, exit, .. } = self.case;
        let count = self.seats[slot].len();
        let is_victim = slot == CONTROLLERS;
        let is_last = slot == self.seats.len() - 1;
        let is_canary = fleet.served_duration(slot).is_some();
        let is_scale_in = matches!(incident, Incident::CanaryScaleIn | Incident::LaterScaleIn);
        let stopped = match incident {
            Incident::Deploy | Incident::EarlierDeploy | Incident::LaterDeploy => 0..count,
            _ if is_scale_in && is_canary => 0..count,
            Incident::LaterLoss if is_canary && !self.has_victim => {
                self.has_victim = true;
                return self.cut_power(fleet, slot);
            }
            Incident::ScaleIn if !place.has_pods() => count - 1..count,
            Incident::ScaleIn if is_victim || is_last => 0..count,
            Incident::PowerLoss | Incident::LostHost | Incident::ToleratedLoss if is_victim => {
                return self.cut_power(fleet, slot);
            }
            Incident::ShortPartition if is_victim => {
                return cut_off_canaries(fleet, SHORT_PARTITION);
            }
            Incident::LongPartition if is_victim => return cut_off_canaries(fleet, LONG_PARTITION),
            Incident::FullDisk | Incident::ToleratedDisk if is_last => {
                return fill_disk(fleet, slot);
            }
            Incident::FullCanary if is_victim => return fill_disk(fleet, slot),
            _ => return,
        };
        let exit = match exit {
            _ if is_scale_in => Exit::Orderly,
            _ if program.plays_matches() => Exit::Signal,
            exit => exit,
        };
        stopped.clone().for_each(|index| self.end(fleet, slot, index, exit));
        if is_scale_in || incident == Incident::ScaleIn {
            self.seats[slot].truncate(stopped.start);
        }
        if place.has_pods() {
            fleet.cluster.leave(slot, false);
        }
    }

    /// Replaces the servers of a host whose turn in the rolling update has come. The canaries are first.
    fn update_in_turn(&mut self, fleet: &mut GameRollout, slot: usize) {
        let Some(start) = self.incident_at else { return };
        let count = self.seats[slot].len();
        let turn = ROLLING_UPDATE / ((self.seats.len() - CONTROLLERS) * count) as u32;
        for index in 0..count {
            let position = (slot - CONTROLLERS) * count + index;
            if is_reached(start.plus(turn * position as u32), fleet.cluster.world.now) {
                self.end(fleet, slot, index, self.case.exit);
                if self.case.place.has_pods() {
                    fleet.cluster.leave(slot, false);
                }
            }
        }
    }

    fn is_killed_by_version(&self, slot: usize, frame: Frame) -> bool {
        let is_vulnerable = match self.case.harm {
            Harm::KillsHost => true,
            Harm::KillsTenth => (slot - CONTROLLERS) % 10 == 9,
            _ => false,
        };
        is_vulnerable && frame.exposure.is_some_and(|exposure| exposure >= KILL_ONSET)
    }

    fn cut_power(&mut self, fleet: &mut GameRollout, slot: usize) {
        let returns = self.case.incident == Incident::PowerLoss;
        let downtime = (returns && !self.case.place.has_pods()).then_some(POWER_LOSS);
        self.stop_host(fleet, slot, downtime, POWER_LOSS);
        if !returns {
            self.seats[slot].clear();
        }
    }

    /// Stops a machine without notice. Its games start again after `pause`: without a downtime, on a new machine.
    fn stop_host(
        &mut self,
        fleet: &mut GameRollout,
        slot: usize,
        downtime: Option<Duration>,
        pause: Duration,
    ) {
        let frame = self.frame(fleet, slot);
        fleet.cluster.observer.timeline.crashes.push(frame.now);
        fleet.cluster.stop(slot, downtime);
        for seat in &mut self.seats[slot] {
            seat.end(Exit::Signal, Frame { now: frame.now.plus(pause), ..frame });
        }
    }

    fn report(&self, fleet: &mut GameRollout, slot: usize, frame: Frame) {
        let Some(process) = &mut fleet.cluster.processes[slot] else { return };
        let seats = self.seats[slot].iter().enumerate();
        let seen = &mut process.host.games;
        let (first, _) = seen.frames.unwrap_or((frame.now, frame.now));
        seen.frames = Some((first, frame.now));
        let is_pinned =
            fleet.target.digest == self.version && self.seats[slot].iter().any(Seat::is_pinned);
        seen.unused_version = is_pinned.then_some(self.version);
        let running =
            seats.clone().filter_map(|(index, seat)| Some(in_seat(index, seat.server(frame)?)));
        seen.running = running.collect();
        seen.running.sort_unstable_by_key(|server| server.id);
        seen.ended.drain(..seen.ended.len().saturating_sub(ENDED_MAX));

        let is_due = frame.now.since(first).as_nanos() % PROBE_PERIOD.as_nanos() < FRAME.as_nanos();
        let Some(live) = process.host.serving.get(CHANNEL).filter(|_| is_due) else { return };
        // A scale-in removes the instance together with its probe.
        seen.probes.truncate(seats.len());
        for (index, seat) in seats.filter(|(_, seat)| seat.program == Program::Probed) {
            if index == seen.probes.len() {
                seen.probes.push(Probe::new(format!("instance {index}"), TOLERANCE, false));
            }
            let result = if seat.is_working() { Ok(()) } else { Err("refused".to_owned()) };
            seen.probes[index].record(live.digest, frame.now, result);
        }
    }
}

/// Cuts off the slots with the label, and so also the pods that start there. etcd stays with the controllers.
fn cut_off_canaries(fleet: &mut GameRollout, period: Duration) {
    let world = &mut fleet.cluster.world;
    world.network.side[CONTROLLERS..CONTROLLERS + fleet.canaries_count].fill(1);
    world.break_links_across();
    world.after(period, SimEvent::Heal);
}

/// Fills a disk for good. Its agent reports that, and drops the content that peers send.
fn fill_disk(fleet: &mut GameRollout, slot: usize) {
    fleet.cluster.world.nodes[slot].disk.is_full = true;
    if let Some(process) = &mut fleet.cluster.processes[slot] {
        process.host.is_disk_low = true;
        Arc::make_mut(&mut process.truth).is_disk_full = true;
    }
    fleet.cluster.log(format!("the disk of {} is full", fleet.cluster.name(slot)));
}

/// Gives processes that started in the same frame different ids.
fn in_seat(index: usize, server: Server) -> Server {
    Server { id: server.id + index as u64, ..server }
}

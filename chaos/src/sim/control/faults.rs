//! Fault injection. Each seed enables about half of the kinds, so that some runs are stable enough for the
//! liveness checks and others are dominated by one kind.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::host::disk::{HUNG_AFTER, Pace};

use super::CHANNELS;
use super::cluster::{Cluster, Event, ProcessEvent};
use super::etcd::Data;
use crate::sim::config::Faults;
use crate::sim::rng::Rng;
use crate::timeline::{EtcdHealth, NodeState};

/// Scale-in and host loss never reduce the fleet below this size.
const MACHINES_MIN: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Crash,
    CrashLeader,
    /// A machine is lost without notice.
    LoseHost,
    /// An agent restarts gracefully.
    Restart,
    Partition,
    /// One host loses its network for long enough to declare all others down.
    Isolate,
    /// A disk, usually the leader's, completes no writes for about a minute.
    HangDisk,
    /// A machine leaves gracefully; a canary if there is one.
    ScaleIn,
    ScaleOut,
    EtcdUnreachable,
    EtcdOutOfSpace,
    /// The leader loses its lease.
    LeaderChange,
    /// A key is revoked with `--discard`.
    Revoke,
    RevokeKeepingLive,
    /// Every disk is lost at once, except that of an embedded controller.
    LoseDisks,
    EtcdEmptied,
    /// Etcd is restored from its latest backup, which is up to a minute old.
    EtcdRestored,
    /// A controller without state is the first to see an emptied etcd.
    NewControllerOnEmptiedEtcd,
    /// Another fleet's agent, without etcd, dials this one.
    ForeignAgent,
    /// A controller of another fleet also uses this one's etcd prefix.
    ForeignController,
    /// A host is powered off for about a minute.
    SwitchOff,
    /// The coordinator is restored from a backup, and every disk is lost except that of a host that is powered off.
    Rebuild,
    /// Every running controller is replaced by one with an empty disk.
    ReplaceControllers,
    /// Like `ReplaceControllers`, and etcd is restored from a backup.
    RebuildControllers,
    /// The embedded controller restarts gracefully.
    RestartController,
    /// The embedded controller is powered off for about a minute.
    SwitchOffController,
    /// The embedded controller starts on an empty disk, with `--fleet`.
    LoseControllerDisk,
    /// The embedded controller is restored from its latest backup, which is up to a minute old.
    RestoreController,
}

/// The kinds for a fleet with etcd, each with the percentage of seeds that enable it and its mean period in seconds.
const KINDS: [(Fault, u64, u64); 24] = [
    (Fault::Crash, 35, 50),
    (Fault::CrashLeader, 25, 70),
    (Fault::LoseHost, 20, 90),
    (Fault::Restart, 35, 50),
    (Fault::Partition, 45, 60),
    (Fault::ScaleIn, 60, 40),
    (Fault::ScaleOut, 70, 40),
    (Fault::EtcdUnreachable, 40, 70),
    (Fault::EtcdOutOfSpace, 40, 70),
    (Fault::LeaderChange, 40, 30),
    (Fault::Revoke, 50, 45),
    (Fault::RevokeKeepingLive, 40, 60),
    (Fault::LoseDisks, 40, 80),
    (Fault::EtcdEmptied, 20, 90),
    (Fault::EtcdRestored, 20, 70),
    (Fault::NewControllerOnEmptiedEtcd, 15, 90),
    (Fault::ForeignAgent, 15, 90),
    (Fault::ForeignController, 15, 90),
    (Fault::SwitchOff, 15, 90),
    (Fault::Rebuild, 25, 90),
    (Fault::ReplaceControllers, 30, 90),
    (Fault::RebuildControllers, 30, 90),
    (Fault::Isolate, 30, 60),
    (Fault::HangDisk, 25, 90),
];

/// Like [`KINDS`], for a fleet with an embedded controller.
const EMBEDDED_KINDS: [(Fault, u64, u64); 19] = [
    (Fault::Crash, 35, 50),
    (Fault::CrashLeader, 35, 70),
    (Fault::LoseHost, 20, 90),
    (Fault::Restart, 35, 50),
    (Fault::Partition, 45, 60),
    (Fault::ScaleIn, 60, 40),
    (Fault::ScaleOut, 70, 40),
    (Fault::Revoke, 50, 45),
    (Fault::RevokeKeepingLive, 40, 60),
    (Fault::LoseDisks, 30, 80),
    (Fault::ForeignAgent, 25, 90),
    (Fault::SwitchOff, 15, 90),
    (Fault::Rebuild, 25, 90),
    (Fault::RestartController, 40, 50),
    (Fault::SwitchOffController, 30, 90),
    (Fault::LoseControllerDisk, 40, 80),
    (Fault::RestoreController, 40, 80),
    (Fault::Isolate, 30, 60),
    (Fault::HangDisk, 25, 90),
];

/// Draws the network, disk and staging latencies of a run.
pub(super) fn environment(rng: &mut Rng) -> Faults {
    let latency = Duration::from_micros(rng.between(100, 10_000));
    let disk = Duration::from_micros(rng.between(100, 3_000));
    Faults {
        regions: false,
        latency: (latency, latency * 4),
        disk_delay: (disk, disk * 8),
        stage_delay: (Duration::from_millis(5), Duration::from_millis(rng.between(50, 2_000))),
        partition_for: Duration::from_secs(rng.between(5, 35)),
        view_max: rng.between(3, 8) as usize,
        ..Faults::regions()
    }
}

impl Cluster {
    /// Schedules the kinds in `only`, or else those that the seed enables.
    pub(super) fn schedule_faults(&mut self, only: Option<&[Fault]>) {
        let kinds: &[_] = if self.embedded.is_some() { &EMBEDDED_KINDS } else { &KINDS };
        for &(fault, seeds_percent, period_s) in kinds {
            let (is_enabled, period_s) = match only {
                Some(only) => (only.contains(&fault), period_s * 2 / 3),
                None => (self.rng.percent(seeds_percent), period_s),
            };
            let mut at = Duration::from_secs(5);
            loop {
                at += self.millis(0, period_s * 2_000);
                if !is_enabled || at >= self.config.duration {
                    break;
                }
                self.after(at, Event::Fault(fault));
                if matches!(
                    fault,
                    Fault::EtcdRestored | Fault::RebuildControllers | Fault::RestoreController
                ) {
                    let age = self.millis(1_000, 60_000);
                    self.after(at.saturating_sub(age), Event::BackUp);
                } else if fault == Fault::Rebuild {
                    let age = self.millis(10_000, 60_000).min(at * 3 / 4);
                    self.after(at.saturating_sub(age), Event::BackUp);
                    self.after(at.saturating_sub(age / 4), Event::Fault(Fault::SwitchOff));
                }
            }
        }
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        if self.apply(fault).is_some() {
            self.observer.coverage.count(format!("fault {fault:?}"));
            self.log(format!("fault {fault:?}; sides {:?}", self.world.network.side));
        }
    }

    /// Applies a fault. `None` if it does not apply now.
    fn apply(&mut self, fault: Fault) -> Option<()> {
        let victim = self.pick(&self.running())?;
        match fault {
            Fault::Crash => self.crash(victim, false),
            Fault::CrashLeader => self.crash(self.slot_of(self.etcd.leader()?.0)?, false),
            Fault::LoseHost if self.is_dispensable(victim) => self.crash(victim, true),
            Fault::Restart => self.leave(victim, true),
            Fault::ScaleIn => {
                let victim = self.pick(&self.canaries()).unwrap_or(victim);
                self.is_dispensable(victim).then(|| self.leave(victim, false))?;
            }
            Fault::ScaleOut => self.scale_out(self.vacant_slot()?),
            Fault::Partition => {
                self.world.partition(&mut self.rng).then_some(())?;
                self.etcd.spans_partition = self.embedded.is_some() || self.rng.percent(40);
            }
            Fault::Isolate => {
                self.world.isolate(victim, &mut self.rng).then_some(())?;
                self.etcd.spans_partition = self.embedded.is_some();
            }
            Fault::HangDisk => {
                let leader = self.etcd.leader().and_then(|(leader, _)| self.slot_of(leader));
                let victim = leader.filter(|_| self.rng.percent(70)).unwrap_or(victim);
                self.hang_disk(victim)?;
            }
            Fault::EtcdUnreachable => self.break_etcd(EtcdHealth::Unreachable)?,
            Fault::EtcdOutOfSpace => self.break_etcd(EtcdHealth::OutOfSpace)?,
            Fault::LeaderChange => self.etcd.resign(self.etcd.leader()?.0),
            Fault::Revoke => self.revoke(victim, true)?,
            Fault::RevokeKeepingLive => self.revoke(victim, false)?,
            Fault::LoseDisks if self.embedded.is_some() => self.lose_agent_disks(None)?,
            Fault::LoseDisks => self.lose_disks()?,
            Fault::EtcdEmptied => self.lose_etcd(Data::default())?,
            Fault::EtcdRestored => self.lose_etcd(self.etcd.backup()?)?,
            Fault::NewControllerOnEmptiedEtcd => self.start_over_on_emptied_etcd()?,
            Fault::ForeignAgent => self.add_foreign_host(false)?,
            Fault::ForeignController => self.add_foreign_host(true)?,
            Fault::SwitchOff if self.absent.is_none() && self.is_dispensable(victim) => {
                self.power_off(victim)
            }
            Fault::RebuildControllers => self.rebuild_controllers()?,
            Fault::Rebuild if self.embedded.is_some() => {
                self.restore_controller()?;
                self.lose_agent_disks(self.absent)?;
            }
            Fault::Rebuild => self.rebuild()?,
            Fault::ReplaceControllers => self.replace_controllers()?,
            Fault::RestartController => self.leave(*self.controllers().first()?, true),
            Fault::SwitchOffController if self.absent.is_none() => {
                self.power_off(*self.controllers().first()?)
            }
            Fault::LoseControllerDisk => self.lose_controller_disk()?,
            Fault::RestoreController => self.restore_controller()?,
            Fault::LoseHost | Fault::SwitchOff | Fault::SwitchOffController => return None,
        }
        Some(())
    }

    /// Whether enough machines, and a controller, remain without the one in a slot.
    fn is_dispensable(&self, slot: usize) -> bool {
        let mut others = self.slots().filter(|other| {
            *other != slot && Some(*other) != self.absent && self.machines[*other].is_some()
        });
        others.clone().count() >= MACHINES_MIN && others.any(|other| self.is_controller(other))
    }

    /// Returns the slots of all canaries in the first step of a rollout.
    fn canaries(&self) -> Vec<usize> {
        let is_canary = |node: &NodeState, channel: &str| {
            let rollout = node.directive(channel).and_then(|directive| directive.rollout.as_ref());
            rollout.is_some_and(|rollout| rollout.step == 0 && node.is_canary(channel, rollout))
        };
        let mut slots = self.running();
        slots.retain(|slot| {
            let process = self.processes[*slot].as_ref();
            process.is_some_and(|one| CHANNELS.iter().any(|channel| is_canary(&one.truth, channel)))
        });
        slots
    }

    fn hang_disk(&mut self, slot: usize) -> Option<()> {
        (self.processes[slot].as_ref()?.truth.disk == Pace::Working).then_some(())?;
        self.set_disk(slot, Pace::Stalled);
        let duration = HUNG_AFTER + self.millis(1_000, 70_000);
        self.schedule_on(HUNG_AFTER, slot, ProcessEvent::DiskHung);
        self.schedule_on(duration, slot, ProcessEvent::DiskRecovers);
        Some(())
    }

    /// Sets the state of a disk. A leader records no decision unless its disk works.
    pub(super) fn set_disk(&mut self, slot: usize, pace: Pace) {
        let Some(process) = self.processes[slot].as_mut() else { return };
        process.host.is_disk_hung = pace == Pace::Hung;
        Arc::make_mut(&mut process.truth).disk = pace;
        self.log(format!("the disk of {} is {pace:?}", self.name(slot)));
        self.report(slot);
    }

    fn break_etcd(&mut self, health: EtcdHealth) -> Option<()> {
        (self.etcd.health == EtcdHealth::Healthy).then_some(())?;
        self.etcd.health = health;
        let outage = self.millis(2_000, 35_000);
        self.after(outage, Event::RepairEtcd);
        Some(())
    }

    pub(super) fn repair_etcd(&mut self) {
        self.etcd.health = EtcdHealth::Healthy;
        self.log("etcd is healthy".to_owned());
    }
}

//! A fleet whose only controller runs with `--embedded`, and the faults of that controller's disk.
//!
//! [`Cluster::etcd`] then stands for the coordinator's files in the controller's state directory. It holds the
//! channel records and the evidence of rollouts, never fails, and is lost or restored with that disk. There is no
//! archive: notices, history and content are only in the controller's own store.

use std::time::Duration;

use cairn_control::startup::recovery::Start;
use cairn_gossip::FleetId;

use super::cluster::{Cluster, Event};
use super::etcd::Data;
use super::keys::{Holder, KeyList};
use super::losses::{RESEND_AFTER, UNLISTED_PERIOD};
use super::process::Machine;
use crate::sim::disk::Disk;
use crate::timeline::{Lost, Restore};

/// The controller's slot. It is even, so that the controller has the bridge of a Helm release.
pub(super) const CONTROLLER: usize = 0;

#[derive(Debug)]
pub(super) struct Embedded {
    /// `--fleet`, with all digits. Without it, the first release draws the id.
    pin: Option<FleetId>,
    /// The controller's start state until it has saved a recovery floor.
    pub(super) start: Start,
    backup: Option<Backup>,
}

/// An atomic snapshot of the controller's state directory.
#[derive(Clone, Debug)]
struct Backup {
    disk: Disk,
    machine: Machine,
    coordinator: Data,
}

/// Whether a seed has an embedded controller. It is not drawn, so that any range of seeds has the same share.
pub(super) fn is_embedded(seed: u64) -> bool {
    seed % 4 == 3
}

impl Cluster {
    /// Makes the machine in the slot [`CONTROLLER`] an embedded controller, before it starts.
    pub(super) fn embed_coordinator(&mut self) {
        // `cairn setup` generates the id in advance.
        let pin = self.rng.percent(50).then(|| FleetId(self.rng.bytes16()));
        self.embedded = Some(Embedded { pin, start: Start::Blank, backup: None });
        // No partition separates a process from its own disk.
        self.etcd.spans_partition = true;
        let key = self.keys.key(Holder::Controller);
        self.machines[CONTROLLER].iter_mut().for_each(|one| one.controller_key = Some(key));
        self.observer.coverage.count("embedded run");
    }

    /// Whether the node in a slot is an embedded controller with `--fleet`, which cannot found another fleet.
    pub(super) fn is_pinned(&self, slot: usize) -> bool {
        slot == CONTROLLER && self.embedded.as_ref().is_some_and(|one| one.pin.is_some())
    }

    /// Gives the embedded controller a fleet id, unless it has one.
    pub(super) fn create_fleet_id(&mut self) {
        let Some(embedded) = &self.embedded else {
            return self.world.violate("C7", "a node founds a fleet without etcd".to_owned());
        };
        let own = self.world.nodes[CONTROLLER].disk.fleet;
        let fleet = own.or(embedded.pin).unwrap_or_else(|| FleetId(self.rng.bytes16()));
        self.world.join_fleet(CONTROLLER, Some(fleet)).expect("the controller has no other id");
    }

    /// Backs up etcd, or the embedded controller's state directory.
    pub(super) fn back_up(&mut self) {
        let (Some(embedded), Some(machine)) = (&mut self.embedded, &self.machines[CONTROLLER])
        else {
            return self.etcd.take_backup();
        };
        // A snapshot of a running agent looks like a crash to the next one.
        let has_crashed = machine.has_crashed || self.processes[CONTROLLER].is_some();
        embedded.backup = Some(Backup {
            disk: self.world.nodes[CONTROLLER].disk.copy(),
            machine: Machine { has_crashed, ..machine.clone() },
            coordinator: self.etcd.data(),
        });
    }

    /// Starts the controller on an empty disk, with `--fleet`. It has no peer to dial, and an operator uses it
    /// before the agents have found it.
    pub(super) fn lose_controller_disk(&mut self) -> Option<()> {
        let (fleet, embedded) = (self.observer.stored.fleet?, self.embedded.as_mut()?);
        (embedded.pin, embedded.start) = (Some(fleet), Start::Rebuilt);
        self.unlisted_until = self.world.now.plus(UNLISTED_PERIOD);
        self.cut_power(CONTROLLER);
        self.record_loss(Lost::Etcd);
        self.etcd.replace(Data::default());
        let machine = self.machines[CONTROLLER].as_mut()?;
        (machine.keys, machine.has_crashed) = (KeyList::default(), false);
        self.start_on_new_disk(CONTROLLER);
        self.after(UNLISTED_PERIOD / 2, Event::Emergency);
        self.after(UNLISTED_PERIOD, Event::AnnounceSeeds);
        self.after(RESEND_AFTER, Event::SendKeys);
        Some(())
    }

    /// Starts the controller from its backup, with the `restored` marker. It keeps the backup's node id.
    pub(super) fn restore_controller(&mut self) -> Option<()> {
        let embedded = self.embedded.as_mut()?;
        let backup = embedded.backup.clone().filter(|backup| backup.disk.fleet.is_some())?;
        embedded.start = Start::Restored;
        self.cut_power(CONTROLLER);
        self.record_loss(Lost::Etcd);
        self.etcd.replace(backup.coordinator);
        // `controller.key` is not in the state directory, and the marker overrides the saved floor.
        let controller_key = self.machines[CONTROLLER].as_ref()?.controller_key;
        self.machines[CONTROLLER] = Some(Machine { controller_key, floor: None, ..backup.machine });
        let node = &mut self.world.nodes[CONTROLLER];
        let restore = Restore { at: self.world.now, node: backup.disk.node() };
        node.replace_disk(backup.disk, node.host);
        self.observer.timeline.restores.push(restore);
        self.absent.take_if(|absent| *absent == CONTROLLER);
        let delay = self.millis(100, 2_000);
        self.after(delay, Event::Start(CONTROLLER));
        self.after(RESEND_AFTER, Event::SendKeys);
        Some(())
    }

    /// Cuts the power of the whole fleet, and replaces the disk of every agent except `spared`.
    pub(super) fn lose_agent_disks(&mut self, spared: Option<usize>) -> Option<()> {
        self.observer.stored.fleet?;
        self.slots().for_each(|slot| self.cut_power(slot));
        let archived = self.versions.working().filter(|one| self.is_on_disk(CONTROLLER, one));
        let spared_host = spared.map(|slot| self.world.nodes[slot].own.node);
        let lost = Lost::Disks { archived: archived.collect(), spared_host };
        self.record_loss(lost);
        for slot in self.slots().filter(|slot| *slot != CONTROLLER && Some(*slot) != spared) {
            let Some(machine) = &mut self.machines[slot] else { continue };
            machine.keys = KeyList::default();
            self.start_on_new_disk(slot);
        }
        self.after(Duration::from_millis(500), Event::Start(CONTROLLER));
        self.after(RESEND_AFTER, Event::SendKeys);
        Some(())
    }

    /// Ends the process in a slot without a graceful shutdown, and schedules no restart.
    fn cut_power(&mut self, slot: usize) {
        if self.end_process(slot).is_some() {
            self.observer.timeline.crashes.push(self.world.now);
        }
    }
}

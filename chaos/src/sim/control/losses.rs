//! The faults that destroy stored state: every disk at once, the controllers' disks, or etcd's data.
//!
//! A running node, etcd or its backup always has the fleet's id and a channel. Otherwise a new fleet would begin.

use std::time::Duration;

use cairn_control::archive::census;
use cairn_core::Agent;

use super::cluster::{Cluster, Event};
use super::etcd::Data;
use super::keys::KeyList;
use crate::timeline::{Loss, Lost};

/// Pause in the workload after most losses, because a new decision would mask a lost one.
const WORKLOAD_PAUSE: Duration = Duration::from_secs(17);
/// Delay before operators resend the newest key list, which may have been lost with every disk.
pub(super) const RESEND_AFTER: Duration = Duration::from_secs(30);
/// Time for which replaced controllers and the agents are missing from each other's seeds.
pub(super) const UNLISTED_PERIOD: Duration = Duration::from_secs(3);

impl Cluster {
    /// Restarts every machine with an empty disk and the initial key list.
    pub(super) fn lose_disks(&mut self) -> Option<()> {
        self.observer.stored.fleet?;
        self.replace_disks(None);
        Some(())
    }

    /// Restores etcd from its backup, and replaces every disk except that of the absent host.
    pub(super) fn rebuild(&mut self) -> Option<()> {
        self.restore(self.etcd.backup().filter(Data::has_fleet)?);
        self.replace_disks(self.absent);
        Some(())
    }

    /// Restores etcd from its backup and replaces the controllers, while the agents keep running.
    pub(super) fn rebuild_controllers(&mut self) -> Option<()> {
        let backup = self.etcd.backup().filter(Data::has_fleet)?;
        self.replace_controllers()?;
        self.restore(backup);
        Some(())
    }

    fn restore(&mut self, backup: Data) {
        self.observer.timeline.losses.push(Loss { at: self.world.now, lost: Lost::Etcd });
        self.etcd.replace(backup);
    }

    fn replace_disks(&mut self, absent: Option<usize>) {
        let archived = self.versions.working().filter(|digest| self.is_in_etcd(digest)).collect();
        let spared_host = absent.map(|slot| self.world.nodes[slot].own.node);
        self.record_loss(Lost::Disks { archived, spared_host });
        for slot in self.slots() {
            self.end_process(slot);
        }
        for slot in self.slots().filter(|slot| Some(*slot) != absent) {
            let Some(machine) = &mut self.machines[slot] else { continue };
            machine.keys = KeyList::default();
            self.start_on_new_disk(slot);
        }
        self.after(RESEND_AFTER, Event::SendKeys);
    }

    /// Replaces the running controllers, limited by the number of vacant slots. The new controllers know no
    /// agent, and an operator uses one of them immediately.
    pub(super) fn replace_controllers(&mut self) -> Option<()> {
        let controllers = self.controllers();
        self.observer.stored.fleet.and(self.etcd.get(census::KEY.to_owned()))?;
        (1..self.running().len()).contains(&controllers.len()).then_some(())?;
        let mut vacant: Vec<usize> =
            self.slots().filter(|slot| self.machines[*slot].is_none()).collect();
        vacant.first()?;
        self.observer.timeline.crashes.push(self.world.now);
        self.unlisted_until = self.world.now.plus(UNLISTED_PERIOD);
        for slot in controllers {
            self.end_process(slot);
            if let (machine, Some(new)) = (self.machines[slot].take(), vacant.pop()) {
                self.machines[new] = machine;
                self.start_on_new_disk(new);
            }
        }
        self.after(UNLISTED_PERIOD / 2, Event::Emergency);
        self.after(UNLISTED_PERIOD, Event::AnnounceSeeds);
        Some(())
    }

    /// Replaces etcd's data with older data, or with none.
    pub(super) fn lose_etcd(&mut self, data: Data) -> Option<()> {
        let is_member = |slot: &&usize| {
            let node = &self.world.nodes[**slot];
            let has_channel = |agent: &Agent| agent.replica().channels().next().is_some();
            node.disk.fleet.is_some() && node.agent.as_ref().is_some_and(has_channel)
        };
        // The first controller to reach an empty prefix claims it, and that could be a foreign one.
        (self.running().iter().filter(is_member).count() > 1 && !self.has_foreign_host())
            .then_some(())?;
        self.record_loss(Lost::Etcd);
        self.etcd.replace(data);
        Some(())
    }

    /// Empties etcd, and starts a controller without state before the fleet's watchers notice.
    pub(super) fn start_over_on_emptied_etcd(&mut self) -> Option<()> {
        let slot = self.vacant_slot()?;
        self.lose_etcd(Data::default())?;
        self.provision(slot, true);
        self.start(slot);
        Some(())
    }

    pub(super) fn record_loss(&mut self, lost: Lost) {
        let at = self.world.now;
        self.observer.timeline.losses.push(Loss { at, lost });
        if self.rng.percent(70) {
            self.workload.pause_until(at.plus(WORKLOAD_PAUSE));
        }
    }
}

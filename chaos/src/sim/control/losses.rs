//! The faults that destroy stored state: every disk at once, or etcd's data.
//!
//! One of the two always has the fleet's id. If both were lost together, a new fleet would begin.

use std::time::Duration;

use super::cluster::{Cluster, Event};
use super::etcd::Data;
use super::keys::KeyList;
use crate::timeline::{Loss, Lost};

/// How long operators usually run no command after a loss. A new decision would hide a lost one.
const HANDS_OFF: Duration = Duration::from_secs(17);
/// When they send the newest key list again after the loss of every disk. It may not have been durable.
const RESEND_AFTER: Duration = Duration::from_secs(30);

impl Cluster {
    /// Every machine starts again with an empty disk and the first key list.
    pub(super) fn lose_disks(&mut self) -> Option<()> {
        self.observer.stored.fleet?;
        let versions = self.versions.working().filter(|digest| self.is_in_etcd(digest));
        self.record_loss(Lost::Disks { archived: versions.collect() });
        for slot in self.slots() {
            self.end_process(slot);
        }
        for slot in self.slots() {
            let Some(machine) = &mut self.machines[slot] else { continue };
            machine.keys = KeyList::default();
            machine.history.clear();
            machine.kills_seen.clear();
            self.start_on_new_disk(slot);
        }
        self.after(RESEND_AFTER, Event::SendKeys);
        Some(())
    }

    /// Replaces etcd's data with older data, or with none.
    pub(super) fn lose_etcd(&mut self, data: Data) -> Option<()> {
        let is_member = |slot: &&usize| self.world.nodes[**slot].disk.fleet.is_some();
        // Whoever reaches an empty prefix first claims it, and that may be a foreign controller.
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

    fn record_loss(&mut self, lost: Lost) {
        let at = self.world.now;
        self.observer.timeline.losses.push(Loss { at, lost });
        if self.chance.percent(70) {
            self.workload.pause_until(at.plus(HANDS_OFF));
        }
    }
}

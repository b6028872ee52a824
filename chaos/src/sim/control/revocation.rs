//! `cairn keys revoke` and `cairn keys send`, and the rotation of `controller.key`.

use std::time::Duration;

use cairn_control::records::revocation::InUse;
use cairn_merkle::Digest;

use super::cluster::{Cluster, Event};
use super::keys::{Holder, Key, KeyList};
use super::{Bug, CHANNELS};
use crate::timeline::{Revocation, Subject};

impl Cluster {
    /// Replaces a random key, and sends the new list to the agent in a slot.
    pub(super) fn revoke(&mut self, slot: usize, discards: bool) -> Option<()> {
        let holder =
            if self.rng.percent(20) { Holder::Controller } else { self.pick(&Holder::ALL)? };
        let keep = if discards { Vec::new() } else { self.select_kept(slot, holder)? };
        let before = self.keys.clone();
        self.keys.revoke(holder, &keep);
        let lifted = self.observer.mark_revoked(self.world.now, &self.keys);
        if !discards {
            self.record_revocation(slot, &before, lifted);
        }
        self.log(format!("key list {} revokes {holder:?}", self.keys.serial));
        self.send_keys(slot);
        if holder == Holder::Controller {
            let delay =
                if self.rng.percent(40) { Duration::ZERO } else { self.millis(5_000, 40_000) };
            self.after(delay, Event::InstallControllerKey);
        }
        Some(())
    }

    /// Returns the documents that a revocation without `--discard` keeps. Every second one is first made
    /// offline, and repeated only if the agent refuses it.
    fn select_kept(&mut self, slot: usize, holder: Holder) -> Option<Vec<Digest>> {
        let mut node = self.node(slot)?;
        let kills =
            node.process.control.kill_statuses(node.core, &node.process.host, None, node.now);
        let channels = CHANNELS.iter().map(|channel| node.channel(channel).ok());
        let in_use = InUse { channels: channels.collect::<Option<_>>()?, kills };
        if self.keys.serial.is_multiple_of(2) {
            let mut offline = self.keys.clone();
            offline.revoke(holder, &[]);
            let lapses =
                in_use.lapses(&self.keys.grants(), &offline.grants(), |key| Key(*key).name());
            if lapses.is_empty() || self.has(Bug::RevocationNotChecked) {
                self.observer.coverage.count("offline revocation accepted");
                return Some(Vec::new());
            }
            self.observer.coverage.count("offline revocation refused");
        }
        Some(Vec::from_iter(in_use.signed_by(self.keys.key(holder).0)))
    }

    /// Records which of an agent's decisions the new key list ends, of the `lifted` kills and its channels.
    fn record_revocation(&mut self, slot: usize, before: &KeyList, mut lifted: Vec<Digest>) {
        let (at, keys) = (self.world.now, self.keys.clone());
        let Some(node) = self.node(slot) else { return };
        lifted.retain(|id| node.process.truth.kills.contains(id));
        let is_ended = |channel: &&str| {
            let record = node.core.replica().channel(channel);
            record.is_some_and(|record| !before.ends(record) && keys.ends(record))
        };
        let ended_channels = CHANNELS.into_iter().filter(is_ended).collect();
        let revocation = Revocation { at, lifted_kills: lifted, ended_channels };
        self.observer.timeline.revocations.push(revocation);
    }

    /// `cairn keys send` at the agent in a slot.
    pub(super) fn send_keys(&mut self, slot: usize) {
        if self.apply_keys(slot, self.keys.clone()) {
            let agent = self.processes[slot].as_ref().map(|process| process.id());
            self.acknowledge(
                Subject::Revocation { serial: self.keys.serial },
                self.world.now,
                agent,
            );
        }
    }

    /// Replaces `controller.key` on the machines that have one.
    pub(super) fn install_controller_key(&mut self) {
        let current = self.keys.key(Holder::Controller);
        for machine in self.machines.iter_mut().flatten() {
            machine.controller_key = machine.controller_key.and(Some(current));
        }
        self.running().into_iter().for_each(|slot| self.refresh_keys(slot));
    }
}

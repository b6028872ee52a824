//! A controller's session with etcd: its watch, write probe, election and write-back.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_control::admission::{Order, order, verified_order};
use cairn_control::fleet::election::Event;
use cairn_control::health::durability;
use cairn_gossip::{Input, NodeId, Time};

use super::archive::Pass;
use super::cluster::{Cluster, ProcessEvent};
use super::etcd::{Entry, LEASE};
use super::{Bug, CHANNELS};
use crate::timeline::EtcdHealth;

const PROBE_PERIOD: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Watch {
    /// `None` before the first attempt.
    is_connected: Option<bool>,
    /// [`Etcd::losses`](super::etcd::Etcd::losses) at the last synchronisation; `None` before the first.
    synced_losses: Option<u64>,
    /// Each channel's entry and its order key, which is the minimum if the entry is unauthorized.
    records: BTreeMap<&'static str, (Entry, Order)>,
    next_probe: Time,
    is_candidate: bool,
    /// The leader that was last reported, if any report was made.
    leader: Option<Option<NodeId>>,
    lease_renewed_at: Time,
}

impl Watch {
    /// Enters or leaves the election.
    pub(super) fn set_candidate(&mut self, is_candidate: bool) {
        (self.is_candidate, self.leader) = (is_candidate, None);
    }

    /// Whether the etcd prefix has been verified to belong to this fleet.
    pub(super) fn is_identified(&self) -> bool {
        self.synced_losses.is_some()
    }
}

impl Cluster {
    pub(super) fn notify_coordinator(&mut self, slot: usize, event: Event) {
        if let Some(process) = self.processes[slot].as_mut() {
            process.control.on_coordinator_event(event);
        }
    }

    fn watch_of(&mut self, slot: usize) -> Option<&mut Watch> {
        self.processes[slot].as_mut().filter(|process| !process.host.is_leaving)?.watch.as_mut()
    }

    /// Delivers etcd's changes to a watcher.
    pub(super) fn watch(&mut self, slot: usize) {
        let (reachable, losses) =
            (self.etcd.is_reachable(self.world.network.side[slot]), self.etcd.losses);
        let Some(watch) = self.watch_of(slot) else { return };
        let is_new_link = watch.is_connected != Some(reachable);
        let must_resync = is_new_link || watch.synced_losses != Some(losses);
        // The key list and the kill switches come first. Otherwise a version could go live without them.
        if reachable && must_resync {
            if self.identify(slot, false).is_err() {
                return;
            }
            self.reconcile_notices(slot);
        }
        if is_new_link {
            self.watch_of(slot).into_iter().for_each(|watch| watch.is_connected = Some(reachable));
            let lost = Event::Unreachable("connection refused".to_owned());
            self.notify_coordinator(slot, if reachable { Event::Reachable } else { lost });
        }
        if reachable {
            CHANNELS.into_iter().for_each(|channel| self.deliver(slot, channel));
            if must_resync {
                self.watch_of(slot)
                    .into_iter()
                    .for_each(|watch| watch.synced_losses = Some(losses));
                self.notify_coordinator(slot, Event::Synced);
                self.schedule_all_passes(slot);
                self.write_back_all(slot);
            }
            self.probe(slot);
        }
        self.campaign(slot, reachable);
    }

    /// Delivers a channel's entry, if it has changed.
    fn deliver(&mut self, slot: usize, channel: &'static str) {
        let revision = self.etcd.entry(channel).map(|entry| entry.revision);
        let Some(watch) = self.watch_of(slot) else { return };
        if watch.records.get(channel).map(|(entry, _)| entry.revision) != revision {
            let (entry, verifier) = (self.etcd.entry(channel).cloned(), self.verifier(slot));
            // Load the newest key list first, or write-back would replace a record that is signed by a new
            // key.
            if entry.iter().zip(verifier).any(|(entry, keys)| entry.record.check(&keys).is_err()) {
                self.reconcile_notices(slot);
            }
            self.apply_watched(slot, channel, entry);
            self.write_back(slot, channel);
        }
    }

    fn apply_watched(&mut self, slot: usize, channel: &'static str, entry: Option<Entry>) {
        let Some(process) = self.processes[slot].as_mut() else { return };
        let Some(watch) = process.watch.as_mut() else { return };
        let stored =
            entry.as_ref().map(|one| verified_order(&process.verifier, channel, &one.record));
        watch.records.remove(channel);
        if let Some((entry, stored)) = entry.zip(stored.clone()) {
            if stored.is_ok() {
                self.world.handle_gossip(
                    slot,
                    Input::Watched { record: entry.record.clone(), trace: None },
                );
            }
            watch.records.insert(channel, (entry, stored.unwrap_or_default()));
        }
        self.record_durability(
            slot,
            durability::Event::Record { channel: channel.to_owned(), stored },
        );
    }

    /// Verifies the watched records again after the key list has changed.
    pub(super) fn recheck_watched(&mut self, slot: usize) {
        let records = self.watch_of(slot).map(|watch| std::mem::take(&mut watch.records));
        for (channel, (entry, _)) in records.into_iter().flatten() {
            self.apply_watched(slot, channel, Some(entry));
        }
    }

    fn probe(&mut self, slot: usize) {
        let (now, is_full) = (self.world.now, self.etcd.health == EtcdHealth::OutOfSpace);
        let Some(watch) = self.watch_of(slot).filter(|watch| watch.next_probe <= now) else {
            return;
        };
        watch.next_probe = now.plus(PROBE_PERIOD);
        self.write_back_all(slot);
        if !self.has(Bug::NoWriteProbe) {
            let refusal = is_full.then(|| "database space exceeded".to_owned());
            self.notify_coordinator(slot, Event::ReadOnly(refusal));
        }
    }

    fn campaign(&mut self, slot: usize, reachable: bool) {
        let (now, Some(process)) = (self.world.now, self.processes[slot].as_mut()) else { return };
        let (own, Some(watch)) = (&process.truth, process.watch.as_mut()) else { return };
        if !watch.is_candidate || (!reachable && now.since(watch.lease_renewed_at) < LEASE) {
            return;
        }
        if reachable {
            watch.lease_renewed_at = now;
            self.etcd.campaign(own.process, own.id, now);
        }
        // A lease held by this node's previous process does not make this process the leader.
        let elected =
            self.etcd.leader().filter(|(holder, id)| *id != own.id || *holder == own.process);
        let leader = elected.filter(|_| reachable).map(|(_, id)| id);
        if watch.leader.replace(leader) == Some(leader) {
            return;
        }
        if leader == Some(own.id) {
            self.observer.coverage.count("leader elected");
            self.observer.log(now, format!("{} leads", own.name));
        }
        self.notify_coordinator(slot, Event::Leader(leader.map(|id| id.to_string())));
        self.leader_changed(slot);
    }

    /// Completes the writes that the previous leader left pending.
    pub(super) fn leader_changed(&mut self, slot: usize) {
        self.write_back_all(slot);
        self.schedule_pass(slot, Pass::Content);
    }

    fn write_back_all(&mut self, slot: usize) {
        CHANNELS.into_iter().for_each(|channel| self.write_back(slot, channel));
    }

    /// Writes a channel's record to etcd, if this node has a newer one and is responsible for write-back.
    pub(super) fn write_back(&mut self, slot: usize, channel: &str) {
        let (Some(process), Some(core)) = (&self.processes[slot], &self.world.nodes[slot].agent)
        else {
            return;
        };
        let watch = process.watch.as_ref().filter(|_| process.control.election().writes_back());
        let own = core.replica().channel(channel);
        let own = own.filter(|_| core.replica().revoked(channel).is_none());
        let (Some(watch), Some(own)) = (watch, own) else { return };
        let watched = watch.records.get(channel);
        let (expected, stored) = watched.map(|(entry, order)| (entry.revision, *order)).unzip();
        if self.etcd.health == EtcdHealth::Healthy
            && self.etcd.is_reachable(self.world.network.side[slot])
            && (expected.is_some() || !self.has(Bug::EmptiedEtcdNotRefilled))
            && stored.unwrap_or_default() < order(Some(own))
            && self.etcd.compare_and_swap(channel, expected, own.clone())
        {
            self.observer.coverage.count("write-back");
            self.notify_watchers();
        }
    }

    /// Schedules the delivery of a write to every watcher.
    pub(super) fn notify_watchers(&mut self) {
        for slot in self.controllers() {
            let delay = self.millis(1, 40);
            self.schedule_on(delay, slot, ProcessEvent::Watch);
        }
    }
}

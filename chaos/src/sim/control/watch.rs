//! A node's session with etcd: its watch, write probe, election and write-back.

use std::time::Duration;

use cairn_control::admission::order;
use cairn_control::election::Event;
use cairn_gossip::{Input, NodeId, Time};

use super::cluster::{Cluster, Local};
use super::etcd::LEASE;
use super::{Bug, CHANNELS};
use crate::timeline::EtcdHealth;

/// The period of the write probe.
const PROBE_PERIOD: Duration = Duration::from_secs(5);

/// What a watcher has received and reported so far.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// `None` before the first attempt.
    is_connected: Option<bool>,
    /// `None` before the first synchronisation.
    revision: Option<u64>,
    next_probe: Time,
    is_candidate: bool,
    /// The leader that was last reported, if any report was made.
    leader: Option<Option<NodeId>>,
    renewed: Time,
}

impl Watch {
    /// Enters or leaves the election.
    pub(super) fn stand(&mut self, is_candidate: bool) {
        (self.is_candidate, self.leader) = (is_candidate, None);
    }
}

impl Cluster {
    pub(super) fn coordinator(&mut self, slot: usize, event: Event) {
        if let Some(process) = self.processes[slot].as_mut() {
            process.control.coordinator(event);
        }
    }

    /// Delivers to a watcher what has changed in etcd.
    pub(super) fn watch(&mut self, slot: usize) {
        let (now, probes) = (self.world.now, !self.has(Bug::NoWriteProbe));
        let answers = self.etcd.answers(self.world.network.side[slot]);
        let process = self.processes[slot].as_mut();
        let Some(process) = process.filter(|process| !process.host.is_leaving) else { return };
        let Some(watch) = process.watch.as_mut() else { return };
        let (mut events, own) = (Vec::new(), &process.truth);
        if watch.is_connected.replace(answers) != Some(answers) {
            let lost = Event::Unreachable("connection refused".to_owned());
            events.push(if answers { Event::Reachable } else { lost });
        }
        if answers {
            for record in self.etcd.changes(watch.revision.unwrap_or(0)).cloned() {
                self.world.tell(slot, Input::Watched { record, trace: None });
            }
            events.extend(
                watch.revision.replace(self.etcd.revision()).is_none().then_some(Event::Synced),
            );
            if probes && watch.next_probe <= now {
                watch.next_probe = now.plus(PROBE_PERIOD);
                let is_full = self.etcd.health == EtcdHealth::OutOfSpace;
                events.push(Event::ReadOnly(is_full.then(|| "database space exceeded".to_owned())));
            }
        }
        if watch.is_candidate && (answers || now.since(watch.renewed) >= LEASE) {
            if answers {
                watch.renewed = now;
                self.etcd.campaign(own.process, own.id, now);
            }
            // The lease of this node's previous run does not make this run the leader.
            let elected =
                self.etcd.leader().filter(|(run, id)| *id != own.id || *run == own.process);
            let leader = elected.filter(|_| answers).map(|(_, id)| id);
            if watch.leader.replace(leader) != Some(leader) {
                events.push(Event::Leader(leader.map(|id| id.to_string())));
                if leader == Some(own.id) {
                    self.observer.coverage.count("leader elected");
                    self.observer.log(now, format!("{} leads", own.name));
                }
            }
        }
        events.into_iter().for_each(|event| process.control.coordinator(event));
        if answers && process.control.election().writes_back() {
            self.write_back(slot);
        }
    }

    /// Writes the records to etcd in which this node is ahead of it.
    fn write_back(&mut self, slot: usize) {
        for channel in CHANNELS {
            let Some(replica) = self.world.nodes[slot].agent.as_ref().map(|core| core.replica())
            else {
                return;
            };
            let own = replica.channel(channel).filter(|_| replica.revoked(channel).is_none());
            let (Some(own), entry) = (own, self.etcd.entry(channel)) else { continue };
            let stored = entry.map(|entry| &entry.record);
            if self.etcd.health == EtcdHealth::Healthy
                && Some(own) != stored
                && order(Some(own)) > order(stored)
            {
                self.etcd.swap(channel, entry.map(|entry| entry.revision), own.clone());
                self.observer.coverage.count("write-back");
                self.notify_watchers();
            }
        }
    }

    /// Schedules the delivery of a write to every watcher.
    pub(super) fn notify_watchers(&mut self) {
        for slot in self.running() {
            let delay = self.millis(1, 40);
            self.after_at(delay, slot, Local::Watch);
        }
    }
}

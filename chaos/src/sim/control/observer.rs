//! Records the ground truth of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cairn_control::records::kill::{Record, Register};
use cairn_gossip::{Notice, Time};
use cairn_merkle::Digest;
use cairn_types::blocker::BlockerKind;

use super::client::RULES;
use super::cluster::{Cluster, Event};
use super::inspection::Stamp;
use super::keys::KeyList;
use super::process::Node;
use super::{Bug, CHANNELS, Coverage};
use crate::sim::trace::{Trace, hash_bytes};
use crate::timeline::{KillRecord, ProcessId, Snapshot, StatusCheck, Stored, Timeline};

/// The mean time between two runs of `status --check`.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Observer {
    pub(super) timeline: Timeline,
    pub(super) coverage: Coverage,
    pub(super) trace: Trace,
    pub(super) stored: Arc<Stored>,
    /// The state of the coordinator when `stored` was read.
    pub(super) inspected: Stamp,
    /// The key that signed each kill record.
    signers: BTreeMap<Digest, [u8; 32]>,
    processes_count: ProcessId,
}

impl Observer {
    pub(super) fn new(seed: u64, verbose: bool) -> Observer {
        Observer {
            timeline: Timeline { snapshots: vec![Snapshot::default()], ..Timeline::default() },
            coverage: Coverage::default(),
            trace: Trace::new(seed, verbose),
            stored: Arc::default(),
            inspected: Stamp::default(),
            signers: BTreeMap::new(),
            processes_count: 0,
        }
    }

    pub(super) fn log(&mut self, at: Time, line: String) {
        self.trace.fold(at, 0, 0, hash_bytes(line.as_bytes()));
        self.trace.log(at, || line);
    }

    pub(super) fn next_process(&mut self) -> ProcessId {
        self.processes_count += 1;
        self.processes_count
    }

    /// Records a kill record whose causal predecessors are the transitive closure of `predecessors`.
    pub(super) fn record_kill(
        &mut self,
        at: Time,
        record: &Record,
        predecessors: impl IntoIterator<Item = Digest>,
    ) {
        let mut predecessors: BTreeSet<Digest> = predecessors.into_iter().collect();
        let earlier =
            self.timeline.kills.iter().filter(|earlier| predecessors.contains(&earlier.id));
        let inherited: Vec<Digest> =
            earlier.flat_map(|earlier| earlier.predecessors.iter().copied()).collect();
        predecessors.extend(inherited);
        let (id, kill) = (Digest::of(&record.signed.body), &record.kill);
        self.log(
            at,
            format!(
                "{}: counter {}, off: {} ({})",
                kill.register_name(),
                kill.counter,
                kill.off,
                kill.reason
            ),
        );
        self.signers.insert(id, record.signed.key);
        self.timeline.kills.push(KillRecord {
            at,
            id,
            subject: kill.register_name(),
            disables: kill.off,
            lasts: None,
            is_expiry: kill.ends.is_some(),
            predecessors,
            revoked_at: None,
        });
    }

    /// Marks the kill records that a new key list no longer authorises. Returns those that disabled a rule.
    pub(super) fn mark_revoked(&mut self, at: Time, keys: &KeyList) -> Vec<Digest> {
        let mut lifted = Vec::new();
        for kill in self.timeline.kills.iter_mut().filter(|kill| kill.revoked_at.is_none()) {
            if self.signers.get(&kill.id).is_some_and(|key| !keys.authorises(key, &kill.id)) {
                kill.revoked_at = Some(at);
                lifted.extend(kill.disables.then_some(kill.id));
            }
        }
        lifted
    }
}

impl Cluster {
    /// Adds a snapshot if the last event changed the ground truth.
    pub(super) fn observe(&mut self) {
        self.inspect_etcd();
        let slots = self.slots();
        for slot in slots.clone() {
            let Some(process) = &mut self.processes[slot] else { continue };
            let (side, truth) = (self.world.network.side[slot], &mut process.truth);
            let fleet = self.world.nodes[slot].disk.fleet;
            let current = (side, truth.is_controller && self.etcd.is_reachable(side), fleet);
            if (truth.side, truth.reaches_etcd, truth.fleet) != current {
                let truth = Arc::make_mut(truth);
                (truth.side, truth.reaches_etcd, truth.fleet) = current;
            }
        }
        let staying = self.processes[slots].iter().flatten().filter(|one| !one.host.is_leaving);
        let nodes = staying.map(|process| &process.truth);
        let partition = self.world.network.is_split().then_some(self.world.counts.partitions);
        let (at, etcd, key_serial) = (self.world.now, self.etcd.health, self.keys.serial);
        let Some(last) = self.observer.timeline.snapshots.last() else { return };
        let is_healed = last.partition.is_some() && partition.is_none();
        if (last.partition, last.etcd, last.key_serial) != (partition, etcd, key_serial)
            || !Arc::ptr_eq(&last.stored, &self.observer.stored)
            || !last.nodes.iter().map(Arc::as_ptr).eq(nodes.clone().map(Arc::as_ptr))
        {
            let nodes = nodes.cloned().collect();
            self.observer.timeline.snapshots.push(Snapshot {
                at,
                nodes,
                partition,
                etcd,
                stored: self.observer.stored.clone(),
                key_serial,
            });
        }
        if is_healed {
            self.log("the partition heals".to_owned());
        }
    }

    /// Copies a channel's stored record into a node's ground truth.
    pub(super) fn refresh_record(&mut self, slot: usize, channel: &str) {
        let Some(Node { process, core, .. }) = self.node(slot) else { return };
        let (replica, keys) = (core.replica(), process.verifier.list());
        let Some(truth) = process.truth_mut(channel) else { return };
        truth.directive = replica.directive(channel).cloned().map(Arc::new);
        let revoked = replica.channel(channel).filter(|record| keys.revokes(record));
        truth.is_revoked = revoked.is_some();
        truth.needs_countersignature = revoked.is_some_and(|one| keys.needs_countersignature(one));
    }

    /// Writes the disabled rules for a node's games, and notes the kill records that it has stored.
    pub(super) fn refresh_kills(&mut self, slot: usize) {
        let Some(Node { process, core, .. }) = self.node(slot) else { return };
        let (mut stored, mut off) = (Vec::new(), Vec::new());
        for channel in CHANNELS {
            let disabled = process.control.kills().disabled(channel).names(|_, _| true);
            off.push(disabled.join("+"));
            process
                .truth_mut(channel)
                .into_iter()
                .for_each(|truth| truth.disabled.clone_from(&disabled));
            for rule in RULES {
                let notice = core.replica().notice(Notice::KILL, &format!("{channel} {rule}"));
                stored.extend(notice.and_then(|notice| Register::decode(notice).ok()));
            }
        }
        let records = stored.iter().flat_map(Register::records);
        let ids: BTreeSet<Digest> = records.map(|record| Digest::of(&record.signed.body)).collect();
        Arc::make_mut(&mut process.truth).kills.clone_from(&ids);
        let line = format!("{} disables {off:?}", process.truth.name);
        self.log(line);
        if stored.iter().any(|register| register.records().count() > 1) {
            self.observer.coverage.count("concurrent kills merged");
        }
        if let Some(machine) = &mut self.machines[slot] {
            machine.kills_seen.extend(ids);
        }
    }

    /// Runs `status --check` at a random agent.
    pub(super) fn check_status(&mut self) {
        let (at, delay) = (self.world.now, self.rng.around(CHECK_PERIOD));
        self.after(delay, Event::Check);
        self.inspect_content();
        let slot = self.pick(&self.running());
        let Some(mut node) = slot.and_then(|slot| self.node(slot)) else { return };
        let (status, agent) = (node.status(), node.process.id());
        let mut blockers = status.blockers;
        blockers.retain(|blocker| {
            status.problems.iter().any(|problem| problem.contains(&blocker.cause))
        });
        if self.has(Bug::LossNotReported) {
            blockers.retain(|blocker| blocker.kind != BlockerKind::ContentMissing);
        }
        for blocker in &blockers {
            self.observer.coverage.count(format!("blocker {:?}", blocker.kind));
        }
        self.observer.trace.log(at, || {
            let alive = status.members.iter().filter(|member| member.alive);
            let alive: Vec<String> = alive.map(|member| member.label()).collect();
            let causes: Vec<_> = blockers.iter().map(|blocker| &blocker.cause).collect();
            format!("status at {}: members {alive:?}, blockers {causes:?}", status.name)
        });
        let pending = status.durability.unwrap_or_default().pending;
        let valid = self.observer.stored.records.values().filter(|record| !record.is_revoked);
        // Without an archive, no content is waiting to be stored. C6 covers content that is lost.
        let is_unarchived = |one: &Digest| self.embedded.is_none() && !self.is_in_etcd(one);
        let unarchived = valid.map(|record| record.target).filter(is_unarchived).collect();
        self.observer.timeline.checks.push(StatusCheck {
            at,
            agent,
            blockers,
            pending,
            unarchived,
        });
    }
}

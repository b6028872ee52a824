//! Records the ground truth of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cairn_control::kill::{Record, Register};
use cairn_gossip::{Notice, Time};
use cairn_merkle::Digest;

use super::client::RULES;
use super::cluster::{Cluster, Event};
use super::keys::KeyList;
use super::process::Node;
use super::{CHANNELS, Coverage};
use crate::sim::trace::{Trace, hash_bytes};
use crate::timeline::{KillRecord, ProcessId, Snapshot, StatusCheck, Timeline};

/// The mean time between two runs of `status --check`.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

/// The timeline, the counts and the trace of a run.
#[derive(Debug)]
pub(super) struct Observer {
    pub(super) timeline: Timeline,
    pub(super) coverage: Coverage,
    pub(super) trace: Trace,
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
            signers: BTreeMap::new(),
            processes_count: 0,
        }
    }

    pub(super) fn log(&mut self, at: Time, line: String) {
        self.trace.fold(at, 0, 0, hash_bytes(line.as_bytes()));
        self.trace.say(at, || line);
    }

    pub(super) fn next_process(&mut self) -> ProcessId {
        self.processes_count += 1;
        self.processes_count
    }

    /// Records a kill record. Its author has seen `saw`, and so everything that those had seen.
    pub(super) fn submitted(
        &mut self,
        at: Time,
        record: &Record,
        saw: impl IntoIterator<Item = Digest>,
    ) {
        let mut saw: BTreeSet<Digest> = saw.into_iter().collect();
        let earlier = self.timeline.kills.iter().filter(|earlier| saw.contains(&earlier.id));
        let inherited: Vec<Digest> =
            earlier.flat_map(|earlier| earlier.saw.iter().copied()).collect();
        saw.extend(inherited);
        let (id, kill) = (Digest::of(&record.signed.body), &record.kill);
        self.log(
            at,
            format!(
                "{}: counter {}, off: {} ({})",
                kill.register(),
                kill.counter,
                kill.off,
                kill.reason
            ),
        );
        self.signers.insert(id, record.signed.key);
        self.timeline.kills.push(KillRecord { at, id, off: kill.off, saw, revoked: None });
    }

    /// Marks the kill records that a new key list no longer authorises.
    pub(super) fn revoked(&mut self, at: Time, keys: &KeyList) {
        for kill in &mut self.timeline.kills {
            if self.signers.get(&kill.id).is_some_and(|key| !keys.authorises(key, &kill.id)) {
                kill.revoked.get_or_insert(at);
            }
        }
    }
}

impl Cluster {
    /// Adds a snapshot if the last event changed the ground truth.
    pub(super) fn observe(&mut self) {
        for (process, side) in self.processes.iter_mut().zip(&self.world.network.side) {
            let network = (*side, self.etcd.answers(*side));
            if let Some(process) = process
                && (process.truth.side, process.truth.reaches_etcd) != network
            {
                let truth = Arc::make_mut(&mut process.truth);
                (truth.side, truth.reaches_etcd) = network;
            }
        }
        let staying = self.processes.iter().flatten().filter(|process| !process.host.is_leaving);
        let nodes = staying.map(|process| &process.truth);
        let partition = self.world.network.is_split().then_some(self.world.counts.partitions);
        let (at, etcd, key_serial) = (self.world.now, self.etcd.health, self.keys.serial);
        let Some(last) = self.observer.timeline.snapshots.last() else { return };
        let is_healed = last.partition.is_some() && partition.is_none();
        if (last.partition, last.etcd, last.key_serial) != (partition, etcd, key_serial)
            || !last.nodes.iter().map(Arc::as_ptr).eq(nodes.clone().map(Arc::as_ptr))
        {
            let nodes = nodes.cloned().collect();
            self.observer.timeline.snapshots.push(Snapshot {
                at,
                nodes,
                partition,
                etcd,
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
        let Some(truth) = process.truth_of(channel) else { return };
        truth.directive = replica.directive(channel).cloned().map(Arc::new);
        truth.is_revoked = replica.channel(channel).is_some_and(|record| keys.revokes(record));
    }

    /// Writes the disabled rules for a node's games, and notes the kill records that it has stored.
    pub(super) fn refresh_kills(&mut self, slot: usize) {
        let Some(Node { process, core, .. }) = self.node(slot) else { return };
        let (mut stored, mut off) = (Vec::new(), Vec::new());
        for channel in CHANNELS {
            let disabled = process.control.kills().disabled(channel).names(|_, _| true);
            off.push(disabled.join("+"));
            process
                .truth_of(channel)
                .into_iter()
                .for_each(|truth| truth.disabled.clone_from(&disabled));
            for rule in RULES {
                let notice = core.replica().notice(Notice::KILL, &format!("{channel} {rule}"));
                stored.extend(notice.and_then(|notice| Register::decode(notice).ok()));
            }
        }
        let line = format!("{} disables {off:?}", process.truth.name);
        self.log(line);
        if stored.iter().any(|register| register.records().count() > 1) {
            self.observer.coverage.count("concurrent kills merged");
        }
        if let Some(machine) = &mut self.machines[slot] {
            let records = stored.iter().flat_map(Register::records);
            machine.kills_seen.extend(records.map(|record| Digest::of(&record.signed.body)));
        }
    }

    /// Runs `status --check` at a random agent.
    pub(super) fn check_status(&mut self) {
        let (at, delay) = (self.world.now, self.chance.around(CHECK_PERIOD));
        self.after(delay, Event::Check);
        let slot = self.pick(&self.running());
        let Some(mut node) = slot.and_then(|slot| self.node(slot)) else { return };
        let (status, agent) = (node.status(), node.process.id());
        let mut blockers = status.blockers;
        blockers.retain(|blocker| {
            status.problems.iter().any(|problem| problem.contains(&blocker.cause))
        });
        for blocker in &blockers {
            self.observer.coverage.count(format!("blocker {:?}", blocker.kind));
        }
        self.observer.trace.say(at, || {
            let alive = status.members.iter().filter(|member| member.alive);
            let alive: Vec<String> = alive.map(|member| member.label()).collect();
            let kinds: Vec<_> = blockers.iter().map(|blocker| blocker.kind).collect();
            format!("status at {}: members {alive:?}, blockers {kinds:?}", status.name)
        });
        self.observer.timeline.checks.push(StatusCheck { at, agent, blockers });
    }
}

//! The simulated etcd: a record per channel with compare-and-swap, and a leader election with leases.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{ChannelRecord, NodeId, Time};

use crate::timeline::{EtcdHealth, ProcessId};

/// How long a candidate stays in the election without renewing its lease.
pub(super) const LEASE: Duration = Duration::from_secs(5);

/// A channel's record, and the revision that wrote it.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) revision: u64,
    pub(super) record: ChannelRecord,
}

#[derive(Debug)]
struct Candidate {
    process: ProcessId,
    node: NodeId,
    expires: Time,
}

/// The coordinator. Callers check its health first.
#[derive(Debug, Default)]
pub(super) struct Etcd {
    pub(super) health: EtcdHealth,
    /// Whether both sides of a partition reach it, or only side 0.
    pub(super) spans_partition: bool,
    entries: BTreeMap<String, Entry>,
    revision: u64,
    /// In the order of their enrolment. The first one leads.
    candidates: Vec<Candidate>,
}

impl Etcd {
    /// Whether it answers a node on this side of the partition.
    pub(super) fn answers(&self, side: u8) -> bool {
        self.health != EtcdHealth::Unreachable && (side == 0 || self.spans_partition)
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn entry(&self, channel: &str) -> Option<&Entry> {
        self.entries.get(channel)
    }

    /// The records that were written after a revision.
    pub(super) fn changes(&self, after: u64) -> impl Iterator<Item = &ChannelRecord> {
        self.entries.values().filter(move |entry| entry.revision > after).map(|entry| &entry.record)
    }

    /// Stores a record, if the channel's entry still has the `expected` revision.
    pub(super) fn swap(
        &mut self,
        channel: &str,
        expected: Option<u64>,
        record: ChannelRecord,
    ) -> bool {
        let is_current = self.entry(channel).map(|entry| entry.revision) == expected;
        if is_current {
            self.revision += 1;
            self.entries.insert(channel.to_owned(), Entry { revision: self.revision, record });
        }
        is_current
    }

    /// Renews a candidate's lease, or enrols it. Enrolment is a write.
    pub(super) fn campaign(&mut self, process: ProcessId, node: NodeId, now: Time) {
        self.candidates.retain(|candidate| candidate.expires > now);
        let expires = now.plus(LEASE);
        match self.candidates.iter_mut().find(|candidate| candidate.process == process) {
            Some(candidate) => candidate.expires = expires,
            None if self.health == EtcdHealth::Healthy => {
                self.candidates.push(Candidate { process, node, expires });
            }
            None => {}
        }
    }

    pub(super) fn resign(&mut self, process: ProcessId) {
        self.candidates.retain(|candidate| candidate.process != process);
    }

    /// The leader's process and node.
    pub(super) fn leader(&self) -> Option<(ProcessId, NodeId)> {
        self.candidates.first().map(|candidate| (candidate.process, candidate.node))
    }
}

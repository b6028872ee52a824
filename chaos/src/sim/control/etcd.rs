//! The simulated etcd: a record per channel with compare-and-swap, the archive, and an election with leases.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cairn_control::archive;
use cairn_gossip::{ChannelRecord, NodeId, Time};

use crate::timeline::{EtcdHealth, ProcessId};

/// TTL of a candidate's election lease.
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

/// The contents of a backup.
#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    entries: BTreeMap<String, Entry>,
    archive: BTreeMap<String, Bytes>,
}

impl Data {
    /// Whether a fleet can be rebuilt from this backup.
    pub(super) fn has_fleet(&self) -> bool {
        !self.entries.is_empty() && self.archive.contains_key("identity/fleet")
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct OutOfSpace;

/// The coordinator. Callers must check reachability first.
#[derive(Debug, Default)]
pub(super) struct Etcd {
    pub(super) health: EtcdHealth,
    /// Whether both sides of a partition reach etcd, or only side 0.
    pub(super) spans_partition: bool,
    pub(super) losses: u64,
    /// Number of changes to records, notices and the fleet identity.
    pub(super) changes: u64,
    data: Data,
    backup: Option<Data>,
    /// Survives a data loss, so that no revision is reused.
    revision: u64,
    /// In enrollment order. The first is the leader.
    candidates: Vec<Candidate>,
}

impl Etcd {
    pub(super) fn is_reachable(&self, side: u8) -> bool {
        self.health != EtcdHealth::Unreachable && (side == 0 || self.spans_partition)
    }

    pub(super) fn entry(&self, channel: &str) -> Option<&Entry> {
        self.data.entries.get(channel)
    }

    pub(super) fn get(&self, key: String) -> Option<archive::Entry> {
        let value = self.data.archive.get(&key)?.clone();
        Some((key, value))
    }

    /// Returns the archive's entries under a prefix, in order.
    pub(super) fn list(&self, prefix: &str) -> Vec<archive::Entry> {
        let entries = self.data.archive.range(prefix.to_owned()..);
        let entries = entries.take_while(|(key, _)| key.starts_with(prefix));
        entries.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Returns the archive's keys under a prefix, in order.
    pub(super) fn keys(&self, prefix: &str) -> Vec<String> {
        self.list(prefix).into_iter().map(|(key, _)| key).collect()
    }

    pub(super) fn write(&mut self, writes: &[archive::Write]) -> Result<(), OutOfSpace> {
        if self.health == EtcdHealth::OutOfSpace && !writes.is_empty() {
            return Err(OutOfSpace);
        }
        for (key, value) in writes {
            self.changes += u64::from(key.starts_with("notice/") || key.starts_with("identity/"));
            match value {
                Some(value) => self.data.archive.insert(key.clone(), value.clone()),
                None => self.data.archive.remove(key),
            };
        }
        Ok(())
    }

    pub(super) fn data(&self) -> Data {
        self.data.clone()
    }

    pub(super) fn take_backup(&mut self) {
        self.backup = Some(self.data());
    }

    pub(super) fn backup(&self) -> Option<Data> {
        self.backup.clone()
    }

    /// Replaces all data. The leases are lost too.
    pub(super) fn replace(&mut self, data: Data) {
        (self.data, self.losses, self.changes) = (data, self.losses + 1, self.changes + 1);
        self.candidates.clear();
    }

    /// Stores a record, if the channel's entry still has the `expected` revision.
    pub(super) fn compare_and_swap(
        &mut self,
        channel: &str,
        expected: Option<u64>,
        record: ChannelRecord,
    ) -> bool {
        let is_current = self.entry(channel).map(|entry| entry.revision) == expected;
        if is_current {
            (self.revision, self.changes) = (self.revision + 1, self.changes + 1);
            self.data.entries.insert(channel.to_owned(), Entry { revision: self.revision, record });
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

    pub(super) fn leader(&self) -> Option<(ProcessId, NodeId)> {
        self.candidates.first().map(|candidate| (candidate.process, candidate.node))
    }
}

//! Records of the fleet's stored state and its losses.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{FleetId, NodeId, Time};
use cairn_merkle::Digest;
use cairn_types::durability::Storage;

use super::ProcessId;

/// The contents of etcd, read from its keys and values, or of an embedded controller's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The fleet that owns the etcd prefix.
    pub fleet: Option<FleetId>,
    pub records: BTreeMap<String, StoredRecord>,
    /// Serial number of the newest stored key list.
    pub key_serial: u64,
    pub kills: BTreeSet<Digest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    pub generation: u64,
    /// The desired version.
    pub target: Digest,
    /// Whether the record has a signature that the newest key list does not authorize.
    pub is_revoked: bool,
}

/// A revocation without `--discard`, and the decisions at its agent that it has ended.
#[derive(Clone, Debug)]
pub struct Revocation {
    pub at: Time,
    /// The [`KillRecord::id`](super::KillRecord::id) of each.
    pub lifted_kills: Vec<Digest>,
    pub ended_channels: Vec<&'static str>,
}

/// A decision whose command exited with 0.
#[derive(Clone, Debug)]
pub struct Decision {
    pub subject: Subject,
    pub decided_at: Time,
    /// Time at which the command exited.
    pub acknowledged_at: Time,
    /// Time at which the command, or a later `status` at its agent, reported the decision as durable.
    pub durable_at: Option<Time>,
}

#[derive(Clone, Debug)]
pub enum Subject {
    /// A release, a rollback or another change of a channel.
    Change { channel: &'static str, generation: u64 },
    /// A rule is disabled.
    Kill {
        channel: &'static str,
        rule: String,
        /// The [`KillRecord::id`](super::KillRecord::id).
        id: Digest,
    },
    /// A key list that revokes a key.
    Revocation { serial: u64 },
}

#[derive(Clone, Debug)]
pub struct Loss {
    pub at: Time,
    pub lost: Lost,
}

/// The storage that a [`Loss`] destroyed.
#[derive(Clone, Debug)]
pub enum Lost {
    /// Etcd or an embedded controller's disk was emptied, or restored from a backup.
    Etcd,
    /// Every disk of the fleet, except an embedded controller's, which takes the place of etcd.
    Disks {
        /// The versions that were complete in etcd then, and that no node rejects.
        archived: BTreeSet<Digest>,
        /// A host that was powered off, and returns with its disk.
        spared_host: Option<NodeId>,
    },
}

/// An embedded controller's disk was replaced with a backup. Unlike an empty disk, it has a node id that the
/// fleet knows.
#[derive(Clone, Copy, Debug)]
pub struct Restore {
    pub at: Time,
    pub node: NodeId,
}

/// A `publish` that exited with 0.
#[derive(Clone, Debug)]
pub struct Publication {
    pub at: Time,
    /// The controller that served the command.
    pub agent: ProcessId,
    pub version: String,
    /// The storage locations that the command reported.
    pub claim: Storage,
    /// Whether the version is actually complete in etcd.
    pub is_in_etcd: bool,
    /// The machines whose disks do not have the version.
    pub missing_on: Vec<String>,
}

/// A period in which neither etcd nor any disk had the content of a desired version.
#[derive(Clone, Debug)]
pub struct ContentLoss {
    pub digest: Digest,
    /// Time at which the loss was first observed.
    pub from: Time,
    /// Time at which the content reappeared, from an etcd backup or a node's cache of recent transfers.
    pub until: Option<Time>,
}

/// The state on the disks of hosts from another fleet.
#[derive(Clone, Debug, Default)]
pub struct ForeignState {
    /// The target versions of the foreign channels.
    pub versions: BTreeSet<Digest>,
    /// Ids of the foreign kill records.
    pub kills: BTreeSet<Digest>,
    /// Rules disabled by the foreign kill records. This fleet's operators never disable them.
    pub rules: BTreeSet<String>,
}

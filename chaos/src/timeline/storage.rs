//! Where the fleet's state was stored, and what was lost.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{FleetId, NodeId, Time};
use cairn_merkle::Digest;
use cairn_types::durability::Storage;

use super::ProcessId;

/// The contents of etcd, read from its keys and values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The fleet that its prefix belongs to.
    pub fleet: Option<FleetId>,
    /// The record of each channel.
    pub records: BTreeMap<String, StoredRecord>,
    /// The serial number of its newest key list.
    pub key_serial: u64,
    /// The ids of its kill records.
    pub kills: BTreeSet<Digest>,
}

/// A channel's record in etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// Its generation.
    pub generation: u64,
    /// Its desired version.
    pub target: Digest,
    /// Whether it has a signature that the newest key list does not authorise.
    pub is_revoked: bool,
}

/// A decision whose command exited with 0.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The subject of the decision.
    pub subject: Subject,
    /// When it was made.
    pub made: Time,
    /// When its command exited.
    pub acknowledged: Time,
    /// When the command, or later its agent's `status`, reported it as durable.
    pub durable: Option<Time>,
}

/// The subject of a [`Decision`].
#[derive(Clone, Debug)]
pub enum Subject {
    /// A release, a rollback or another change of a channel.
    Change {
        /// Which channel.
        channel: &'static str,
        /// The generation of its directive.
        generation: u64,
    },
    /// A rule is disabled.
    Kill {
        /// On which channel.
        channel: &'static str,
        /// Which rule.
        rule: String,
        /// The [`KillRecord::id`](super::KillRecord::id).
        id: Digest,
    },
    /// A key list that revokes a key.
    Revocation {
        /// Its serial number.
        serial: u64,
    },
}

/// A loss of stored state.
#[derive(Clone, Debug)]
pub struct Loss {
    /// When.
    pub at: Time,
    /// The lost storage.
    pub lost: Lost,
}

/// The storage that a [`Loss`] destroyed.
#[derive(Clone, Debug)]
pub enum Lost {
    /// Etcd was emptied, or restored from a backup.
    Etcd,
    /// Every disk of the fleet.
    Disks {
        /// The versions that were complete in etcd then, and that no node rejects.
        archived: BTreeSet<Digest>,
        /// A host that was powered off, and returns with its disk.
        spared: Option<NodeId>,
    },
}

/// A `publish` that exited with 0.
#[derive(Clone, Debug)]
pub struct Publication {
    /// When.
    pub at: Time,
    /// The controller that it used.
    pub agent: ProcessId,
    /// The version's name.
    pub version: String,
    /// Where the command says that the version is.
    pub claim: Storage,
    /// Whether it is complete in etcd.
    pub is_in_etcd: bool,
    /// The machines whose disks do not have it.
    pub lacking: Vec<String>,
}

/// A period in which neither etcd nor any disk had the content of a desired version.
#[derive(Clone, Debug)]
pub struct Gone {
    /// The version.
    pub digest: Digest,
    /// When that was first observed.
    pub from: Time,
    /// When it was observed again: a backup of etcd, or a node's cache of recent transfers, still had it.
    pub until: Option<Time>,
}

/// The state on the disks of hosts from another fleet.
#[derive(Clone, Debug, Default)]
pub struct ForeignState {
    /// The versions that their channels name.
    pub versions: BTreeSet<Digest>,
    /// The ids of their kill records.
    pub kills: BTreeSet<Digest>,
    /// The rules that those disable. The fleet's operators never do.
    pub rules: BTreeSet<String>,
}

//! The records that a coordinator stores, and the events that it reports.

use std::fmt;

use cairn_gossip::{BundleHead, ChannelRecord, NodeId};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

/// One published version of a rule set. Create-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord {
    pub ruleset: String,
    /// The semantic version, verbatim.
    pub version: String,
    pub digest: Digest,
    pub envelope_bytes: u32,
    /// Publication time by the publisher's clock, in milliseconds since the Unix epoch.
    pub published_ms: u64,
    /// The encoded, signed bundle head. Opaque to the coordinator.
    pub head: Vec<u8>,
}

impl From<&BundleHead> for VersionRecord {
    fn from(head: &BundleHead) -> VersionRecord {
        VersionRecord {
            ruleset: head.ruleset.clone(),
            version: head.bundle.version.clone(),
            digest: head.bundle.digest,
            envelope_bytes: head.bundle.envelope_bytes,
            published_ms: head.published_ms,
            head: postcard::to_vec(head).unwrap_or_default(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Registered {
    Created,
    /// The same bundle is already registered; nothing changed.
    AlreadySame,
    /// The version exists with another bundle; nothing changed.
    Conflict {
        existing: Digest,
    },
}

/// The revision of a channel's record, for compare-and-swap.
///
/// Opaque, and valid only for the coordinator that issued it. It combines the backend's counter with a
/// content digest, because a coordinator restored from a backup reuses numbers for other content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Revision {
    pub number: u64,
    pub content: Digest,
}

impl Revision {
    pub(crate) fn new(number: u64, value: &[u8]) -> Revision {
        Revision { number, content: Digest::of(value) }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.number, self.content.short())
    }
}

/// A node that others may dial to join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub id: NodeId,
    pub name: String,
    /// The gossip address, `host:port`.
    pub addr: String,
}

/// An event from a watch.
///
/// `Unreachable` and `Reachable` alternate, starting with `Unreachable`. A watch that has reported neither is
/// connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchEvent {
    /// A channel's record, when the watch begins and whenever it changes.
    Channel {
        /// `<ruleset>/<name>`.
        channel: String,
        /// The record: decoded, **not verified**.
        record: ChannelRecord,
        revision: Revision,
    },
    /// A channel's record was deleted manually, or is missing from the backup that the coordinator was
    /// restored from. The live version keeps serving.
    ChannelGone {
        /// `<ruleset>/<name>`.
        channel: String,
    },
    Version(VersionRecord),
    /// A node registered, or registered again with another address.
    Node(NodeRecord),
    /// A node's registration ended.
    NodeGone {
        id: NodeId,
    },
    /// The whole state has been reported. Follows the initial snapshot and each resync.
    Synced {
        /// The coordinator was restored from a backup or replaced, so the fleet's state may be newer.
        restored: bool,
    },
    /// An invalid value under Cairn's prefix was skipped. The last valid value stays in effect.
    Corrupt {
        key: String,
        reason: String,
    },
    /// A value that was reported as [`WatchEvent::Corrupt`] has been deleted or replaced.
    Repaired {
        key: String,
    },
    /// The connection is lost, or could not be made. The watch keeps trying.
    Unreachable {
        reason: String,
    },
    /// The connection is back; changes that were missed follow, then `Synced`.
    Reachable,
}

/// A candidate's state in the leader election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leadership {
    /// This node is the leader, until `Lost`.
    Leader {
        /// Increases with every new leader, within one coordinator history.
        term: u64,
    },
    /// Another node is the leader.
    Follower {
        /// The leader's candidate name.
        leader: String,
    },
    /// The leader is unknown: this node lost leadership, or the coordinator is unreachable.
    Lost { reason: String },
}

/// Keeps a node registered until dropped.
#[derive(Debug)]
#[must_use = "dropping a registration ends it"]
pub struct Registration {
    /// Dropping this sender stops the keep-alive task.
    _guard: oneshot::Sender<()>,
}

impl Registration {
    /// Returns a registration, and a receiver that resolves (with an error) when it is dropped.
    pub(crate) fn new() -> (Registration, oneshot::Receiver<()>) {
        let (guard, dropped) = oneshot::channel();
        (Registration { _guard: guard }, dropped)
    }
}

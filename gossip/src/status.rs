//! Node statuses, and which nodes are missing.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::element::{Element, appended, is_default};
use crate::id::NodeId;
use crate::time::Time;

/// Most bytes that a node says about itself. More is cut off by whoever sets it, refused from a
/// peer.
pub const STATUS_BYTES_MAX: usize = 48 * 1024;
/// The same limit in agents before 0.2, which drop a frame with a longer status.
pub const LEGACY_STATUS_BYTES_MAX: usize = 1024;
/// Most records in one [`Body::Status`](crate::Body::Status).
pub const STATUSES_MAX: usize = 32;

/// How long the record of a node that is no member any more is kept, so that people are told who is
/// missing. A node that was replaced by another one stays in that list for as long; the default, an
/// hour, is a guess between an outage and a list of ghosts.
pub const DOWN_KEPT: Duration = Duration::from_secs(3_600);

/// The same for an ephemeral node, which is not expected back.
pub const EPHEMERAL_DOWN_KEPT: Duration = Duration::from_secs(60);

/// What a node said about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Who.
    pub node: NodeId,
    /// In which of its runs; the later one wins.
    pub boot: u64,
    /// Grows with every change in one life.
    pub seq: u64,
    /// Opaque; at most [`STATUS_BYTES_MAX`].
    pub bytes: Bytes,
    /// See [`crate::Config::is_ephemeral`]. Releases before 0.5 drop it.
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub is_ephemeral: bool,
}

impl Element for NodeStatus {
    const IS_INDEPENDENT: bool = true;
    const WHAT: &'static str = "node status";
}

/// A node that is missing, as one node tells another that may not have known it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// For how long. It only grows on the way from node to node, so nobody is missed for ever.
    pub down_ms: u64,
    /// What it said last.
    pub status: NodeStatus,
}

impl Element for Missing {
    const IS_INDEPENDENT: bool = true;
    const WHAT: &'static str = "missing node";
}

/// Since when a node is no member any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Down {
    pub(crate) since: Time,
    /// How long it had been down by then: others noticed it before this node began.
    pub(crate) before: Duration,
    /// It was a member, or had time enough to become one.
    pub(crate) is_sure: bool,
    /// It was a member since this node began: nobody else is the witness.
    pub(crate) was_member: bool,
}

impl Down {
    /// How long it has been down.
    pub fn lasts(&self, now: Time) -> Duration {
        self.before.saturating_add(now.since(self.since))
    }

    /// Whether this node itself had it for a member.
    pub fn was_member(&self) -> bool {
        self.was_member
    }
}

impl NodeStatus {
    pub(crate) fn place(&self) -> (u64, u64) {
        (self.boot, self.seq)
    }
}

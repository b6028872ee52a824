//! Status records of live and down nodes.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use crate::timing::{DOWN_RETENTION, EPHEMERAL_DOWN_RETENTION};
use crate::types::element::{Element, appended, is_default};
use crate::types::id::NodeId;
use crate::types::time::Time;

/// Maximum size of a node's status. A longer status is truncated if set locally, and rejected if received.
pub const STATUS_BYTES_MAX: usize = 48 * 1024;
/// Maximum size of a joining node's status, and of a status that shares a frame with others.
pub const LEGACY_STATUS_BYTES_MAX: usize = 1024;
/// Maximum number of records in a [`Body::Status`](crate::Body::Status).
pub const STATUSES_MAX: usize = 32;

/// A node's self-reported status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub node: NodeId,
    /// The node's boot number. The later boot wins.
    pub boot: u64,
    /// Incremented with every change within a boot.
    pub seq: u64,
    /// Opaque; at most [`STATUS_BYTES_MAX`].
    pub bytes: Bytes,
    /// See [`crate::Config::is_ephemeral`].
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub is_ephemeral: bool,
}

impl Element for NodeStatus {
    const IS_INDEPENDENT: bool = true;
    const NAME: &'static str = "node status";
}

/// A report of a down node (not of missing data), for peers that may never have known the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// The downtime. It only grows as the report is relayed, so every report eventually expires.
    pub down_ms: u64,
    /// The node's last status.
    pub status: NodeStatus,
}

impl Element for Missing {
    const IS_INDEPENDENT: bool = true;
    const NAME: &'static str = "missing node";
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Down {
    pub(crate) since: Time,
    /// The downtime before `since`, as observed by peers before this node started.
    pub(crate) prior_downtime: Duration,
    /// Whether the node was a member, or its grace period for joining has elapsed.
    pub(crate) is_confirmed: bool,
    /// Whether this node observed the failure directly, rather than through a peer's report.
    pub(crate) was_member: bool,
}

impl Down {
    pub fn downtime(&self, now: Time) -> Duration {
        self.prior_downtime.saturating_add(now.since(self.since))
    }

    /// Returns the time of the failure, or zero if that precedes this node's clock.
    pub fn failed_at(&self) -> Time {
        let prior_ms = u64::try_from(self.prior_downtime.as_millis()).unwrap_or(u64::MAX);
        Time::from_millis(self.since.as_millis().saturating_sub(prior_ms))
    }

    /// Returns the time at which this node saw the failure, or else was last told of it.
    pub fn since(&self) -> Time {
        self.since
    }

    pub fn was_member(&self) -> bool {
        self.was_member
    }
}

impl NodeStatus {
    pub(crate) fn version(&self) -> (u64, u64) {
        (self.boot, self.seq)
    }
}

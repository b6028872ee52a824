//! The state of a node's log that accompanies its vector: its [freshness](crate::events::freshness) and its last advance.

use serde::{Deserialize, Serialize};

use crate::types::element::appended;

/// The trailing fields of a heartbeat or a summary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogState {
    pub join: JoinState,
    /// The time since the vector last advanced, or since the sender started if that is shorter. All its events are
    /// therefore at least this old.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Option::is_none")]
    pub unchanged_ms: Option<u64>,
}

impl From<JoinState> for LogState {
    fn from(join: JoinState) -> LogState {
        LogState { join, unchanged_ms: None }
    }
}

/// Whether a peer may take its join point from this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinState {
    /// The log is current.
    #[default]
    Current,
    /// The node has just started, and expects nobody to know more.
    Joining,
    /// The node lacks events or expects a peer that may have some. It will soon catch up or give up.
    CatchingUp,
}

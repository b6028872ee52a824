//! The join state, which reports the [freshness](crate::events::freshness) of a node's log to its peers.

use serde::{Deserialize, Serialize};

/// Whether a peer may take its join point from this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinState {
    /// The log is current. Also assumed for releases before 0.5, which do not report a state.
    #[default]
    Current,
    /// The node has just started, and expects nobody to know more.
    Joining,
    /// The node lacks events or expects a peer that may have some. It will soon catch up or give up.
    CatchingUp,
}

//! The games that are known not to follow their channel.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// Games of one host and channel that keep their rules, for one cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissedGames {
    pub node: String,
    pub name: String,
    pub channel: String,
    pub cause: MissCause,
    /// A description of the games and the cause.
    pub detail: String,
    /// The version that a stopped agent has left them. Other games lack the version of their node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// Whether they also miss kill switches that their node does not report as unconfirmed.
    pub lacks_kills: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MissCause {
    /// They report that they cannot load the version.
    CannotLoad,
    /// They hold another version, and do not update.
    Stuck,
    /// Their agent has stopped or crashed, and its host is up or is still being checked.
    AgentStopped,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

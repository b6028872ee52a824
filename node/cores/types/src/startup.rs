//! The phases of a node's start-up.

use serde::{Deserialize, Serialize};

/// A node's progress in learning the state of its fleet. It serves its last versions in every phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Dials its seeds and its last peers.
    Joining,
    /// A controller reads its coordinator's records.
    Loading,
    /// A controller waits for the hosts that its fleet had.
    Discovering,
    /// The node compares its records and events with a peer's.
    Synchronizing,
    /// The node expects other nodes, and none has answered.
    Alone,
    /// Start-up has ended. Also stands for the phases of later releases.
    #[default]
    #[serde(other)]
    Complete,
}

impl Phase {
    /// Describes an unfinished start-up, as a predicate of the node's name.
    #[must_use]
    pub fn describe(self) -> Option<&'static str> {
        match self {
            Phase::Joining => Some("is connecting to its peers"),
            Phase::Loading => Some("is reading its coordinator's records"),
            Phase::Discovering => Some("is waiting for the hosts that its fleet had"),
            Phase::Synchronizing => Some("is comparing its records and events with a peer's"),
            Phase::Alone => Some("has reached no other node since it started"),
            Phase::Complete => None,
        }
    }
}

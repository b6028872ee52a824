//! `POST /v1/keys`: the result of sending a key list.

use serde::{Deserialize, Serialize};

/// What became of a key list that was sent here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysRenewed {
    /// Whether it is in force.
    pub result: Renewed,
    /// Serial of the list in force.
    pub serial: u64,
}

/// What became of a key list that a node heard of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Renewed {
    /// It is in force now.
    Taken,
    /// It was in force already.
    Known,
    /// Another list stands before it.
    Older,
}

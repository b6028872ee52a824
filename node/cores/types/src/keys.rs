//! `POST /v1/keys`: the result of sending a key list.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysResponse {
    pub result: KeyListOutcome,
    /// Serial of the key list now in effect.
    pub serial: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyListOutcome {
    /// The list was accepted and is now in effect.
    Taken,
    /// The list was already in effect.
    Known,
    /// Another list takes precedence.
    Older,
}

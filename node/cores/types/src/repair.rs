//! The response of `POST /v1/repair`.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repairs {
    /// The agent's servers that have files of a live version.
    pub servers: Vec<Repair>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    pub channel: String,
    pub instance: Option<String>,
    pub outcome: Outcome,
    /// The cause, unless the server runs the live version.
    pub detail: Option<String>,
}

/// Ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The files are those of the live version, and no reload was needed.
    Intact,
    Reloaded,
    /// The server is busy. The agent retries.
    Postponed,
    /// A difference remains that the agent cannot repair.
    Drifted,
    Failed,
}

//! Durability status: the state that would survive the loss of every agent's disk.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::size;
use crate::text::plural;

/// The part of `GET /v1/status` that describes the coordinator's copy of the fleet's state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durability {
    /// The kinds of state with local changes that the coordinator is not known to have stored.
    pub pending: Vec<StateKind>,
    /// The content in etcd; absent with an embedded coordinator, and while no controller reports it.
    pub content: Option<ContentUsage>,
    /// Some of the records in etcd that are malformed, oversized or not signed by this cluster.
    pub skipped: Vec<SkippedRecord>,
    /// The error with which etcd refuses to read or store the fleet's state.
    pub error: Option<String>,
}

/// A kind of state that operators change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StateKind {
    Channels,
    Kills,
    Keys,
    /// The content of the channels' desired versions.
    Content,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

impl StateKind {
    /// Returns the name used in messages.
    pub fn name(self) -> &'static str {
        match self {
            StateKind::Channels => "channel records",
            StateKind::Kills => "kill switches",
            StateKind::Keys => "key list",
            StateKind::Content => "versions' content",
            StateKind::Unknown => "other decisions",
        }
    }
}

/// The content of versions in etcd. Also part of a node's report, so its encoding must not change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentUsage {
    /// Total size, counting each fragment once.
    pub bytes: u64,
    pub budget_bytes: u64,
    /// Number of stored versions.
    pub versions: u32,
    /// Number of retained versions that exceed the budget, and are only on agents' disks.
    pub over_budget: u32,
    /// Number of the channels' desired versions that are not stored, for any reason.
    pub desired_unstored: u32,
}

impl fmt::Display for ContentUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bytes, budget) = (size::show(self.bytes), size::show(self.budget_bytes));
        write!(
            f,
            "etcd stores {} in {bytes} of {budget}",
            plural(self.versions as usize, "version")
        )?;
        match self.over_budget {
            0 => Ok(()),
            count => write!(f, "; over budget and only on disks: {count}"),
        }
    }
}

/// A record in etcd that is not applied. Also part of a node's report, so its encoding must not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedRecord {
    pub key: String,
    pub reason: String,
}

impl SkippedRecord {
    pub fn fix(&self) -> &'static str {
        match self.key.contains("v1/channel/") {
            true => "`cairn rollout VERSION` with a valid key replaces it",
            false => "find out who wrote it, then delete it",
        }
    }
}

impl fmt::Display for SkippedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "etcd record {} is skipped: {}", self.key, self.reason)
    }
}

/// The storage locations of a published version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// Whether etcd has the content.
    pub etcd: bool,
    /// The names of the controllers that have confirmed a copy on their disks.
    pub disks: Vec<String>,
    /// The reason why the content is not in etcd; absent if it is, and with an embedded coordinator.
    pub reason: Option<String>,
}

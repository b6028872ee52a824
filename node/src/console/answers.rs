//! What an agent answers to `cairn status`, `rollout`, `history` and `kill`, as far as people are shown it.

use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Progress, Step};
use cairn_types::kills::KillStatus;
use cairn_types::status::{CoordinatorStatus, Rejection, Trial};
use serde::Deserialize;

/// Everything that is asked about one channel.
#[derive(Clone, Debug)]
pub struct Answers {
    /// `GET /v1/status`.
    pub status: Status,
    /// `GET /v1/channels/…`.
    pub channel: Channel,
    /// `GET /v1/channels/…/rollout`, while a release in steps is under way.
    pub progress: Option<Progress>,
    /// `GET /v1/channels/…/history`, newest first.
    pub history: Vec<Step>,
    /// `GET /v1/kills?channel=…`.
    pub kills: Vec<KillStatus>,
    /// The same: what can be switched off.
    pub rules: Vec<String>,
}

/// An agent and whom it sees.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    /// Node id.
    pub node: String,
    /// For people.
    pub name: String,
    /// The zone of its games.
    #[serde(default)]
    pub zone: Option<String>,
    /// What it serves.
    pub channels: Vec<Own>,
    /// What somebody should look at, one sentence each.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The others.
    #[serde(default)]
    pub members: Vec<Member>,
    /// How it does in releases in steps.
    #[serde(default)]
    pub trials: Vec<Trial>,
    /// Who decides.
    pub coordinator: CoordinatorStatus,
    /// Cluster events that it has delivered since it started.
    #[serde(default)]
    pub delivered_count: u64,
}

/// A channel on the agent itself.
#[derive(Clone, Debug, Deserialize)]
pub struct Own {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation heard of.
    pub generation: u64,
    /// Generation that answers reads.
    pub active_generation: u64,
    /// Version that answers reads.
    pub active: Option<String>,
    /// Its digest.
    pub active_digest: Option<Digest>,
    /// Why the newest one does not.
    pub rejected: Option<Rejection>,
}

/// Another node.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    /// Node id.
    pub node: String,
    /// For people, once it told.
    pub name: Option<String>,
    /// The zone of its games.
    #[serde(default)]
    pub zone: Option<String>,
    /// `up`, `stopped`, `lagging`, `disk_full`, `rejecting`, `other_root` or `down`.
    #[serde(default = "up")]
    pub state: String,
    /// What is wrong, with values.
    #[serde(default)]
    pub detail: Option<String>,
    /// What it serves.
    #[serde(default)]
    pub channels: Vec<Theirs>,
    /// How it does in releases in steps.
    #[serde(default)]
    pub trials: Vec<Trial>,
}

/// A channel on another node.
#[derive(Clone, Debug, Deserialize)]
pub struct Theirs {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation heard of.
    #[serde(default)]
    pub generation: u64,
    /// Generation that answers reads.
    pub active_generation: u64,
    /// Digest that answers reads.
    pub active_digest: Option<Digest>,
    /// Why the newest one does not.
    pub rejected: Option<Rejection>,
}

fn up() -> String {
    "up".to_owned()
}

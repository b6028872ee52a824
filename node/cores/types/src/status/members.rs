//! The status of an agent's peers.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use super::{ChannelStatus, NodeRollout, Rejection, Status, yes};
use crate::traffic::Usage;

/// A node's health, in order of increasing severity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// No known problem.
    #[default]
    Up,
    /// A busy server has postponed its reload.
    Pending,
    /// Stopped gracefully.
    Stopped,
    /// Still serves an earlier generation of a channel after the grace period.
    Lagging,
    /// Has too little disk space for events and versions.
    DiskFull,
    /// Rejected a version and serves the previous one, or failed to reload a version's files.
    Rejecting,
    /// Trusts a different root key than this node.
    OtherRoot,
    /// Declared down by failure detection.
    Down,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

impl MemberState {
    /// Returns the name used in JSON.
    pub fn name(self) -> &'static str {
        match self {
            MemberState::Up => "up",
            MemberState::Pending => "pending",
            MemberState::Stopped => "stopped",
            MemberState::Lagging => "lagging",
            MemberState::DiskFull => "disk_full",
            MemberState::Rejecting => "rejecting",
            MemberState::OtherRoot => "other_root",
            MemberState::Down => "down",
            MemberState::Unknown => "unknown",
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            MemberState::Up => "up",
            MemberState::Pending => "is pending",
            MemberState::Stopped => "stopped",
            MemberState::Lagging => "lags",
            MemberState::DiskFull => "has a FULL DISK",
            MemberState::Rejecting => "REJECTS",
            MemberState::OtherRoot => "trusts ANOTHER ROOT",
            MemberState::Down => "DOWN",
            MemberState::Unknown => "is in an unknown state",
        }
    }
}

/// A peer as this node sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Node id, 32 hex digits.
    pub node: String,
    /// The display name, once the peer has reported.
    pub name: Option<String>,
    /// The peer's release of Cairn, such as `0.12`. Absent until it has reported, and if it is older than 0.11.
    #[serde(default)]
    pub release: Option<String>,
    /// The zone of the peer's games, if set.
    pub zone: Option<String>,
    /// The peer's labels; absent if it has not reported them.
    pub labels: Option<Vec<String>>,
    /// Whether games read from the peer.
    #[serde(default = "yes")]
    pub has_games: bool,
    /// Whether the peer is a controller; false until it has reported.
    #[serde(default = "yes")]
    pub controller: bool,
    /// Whether the peer runs with `--ephemeral`, and so is not expected to return once it is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ephemeral: Option<bool>,
    /// The URL of the peer's API, if it is a controller.
    pub api: Option<String>,
    /// The last known gossip address. Empty for a down peer that never reported.
    #[serde(default)]
    pub addr: String,
    #[serde(default)]
    pub state: MemberState,
    /// An explanation of `state`, if there is a problem.
    pub detail: Option<String>,
    /// Whether the peer is a live member and has not announced its shutdown.
    #[serde(default = "yes")]
    pub alive: bool,
    #[serde(default)]
    pub connected: bool,
    /// Whether the peer has not acknowledged a generation that a command waits for, although it was asked directly.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub silent: bool,
    /// Milliseconds since the peer was declared down; absent while it is live.
    pub down_ms: Option<u64>,
    /// Whether the peer watches the coordinator and reaches it.
    #[serde(default)]
    pub watches: bool,
    /// The peer's clock skew: positive if ahead of this node. Known only for directly connected peers.
    pub clock_ahead_ms: Option<i64>,
    /// The peer's channels, as it last reported them; see [`MemberStatus::has_reported`].
    #[serde(default)]
    pub channels: Vec<MemberChannel>,
    /// Whether `channels` may be incomplete. That happens only while the peer joins.
    #[serde(default)]
    pub channels_truncated: bool,
    /// The peer's last reported [`Status::secrets`](super::Status::secrets).
    #[serde(default)]
    pub secrets: Vec<String>,
    /// The peer's games, for each channel that has any.
    #[serde(default)]
    pub usage: Vec<Usage>,
    /// The peer's status in each running staged rollout.
    #[serde(default)]
    pub trials: Vec<NodeRollout>,
    /// The long downloads that are making progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub downloads: Vec<Download>,
    /// The zones that games have named since the agent started, or [`ANY_ZONE`](crate::traffic::ANY_ZONE).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub game_zones: Vec<String>,
}

/// A host whose agent has stopped while the games of a channel ran.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedHost {
    pub node: String,
    pub name: String,
    pub channel: String,
    /// Whether the games have lacked the channel's version or kill switches for 30 s.
    pub behind: bool,
    /// Whether an SDK or a probe showed the games, and the stop was at least five minutes ago.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overdue: bool,
    /// Whether the agent runs again, but with another `--games` directory or without the channel.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returned: bool,
    /// Whether an SDK or a probe showed the games, and the host refuses connections to the gossip port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub host_up: bool,
}

impl Status {
    /// Returns the sorted names of a channel's [stopped hosts](Status::stopped).
    pub fn stopped_on(&self, channel: &str) -> Vec<String> {
        let hosts = self.stopped.iter().filter(|host| host.channel == channel);
        let mut names = Vec::from_iter(hosts.map(|host| host.name.clone()));
        names.sort();
        names
    }
}

/// A node's download of a channel's desired version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Download {
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub version: String,
    pub received_bytes: u64,
    /// The size of the parts that the node lacked.
    pub total_bytes: u64,
}

impl std::fmt::Display for Download {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let percent = self.received_bytes.saturating_mul(100) / self.total_bytes.max(1);
        write!(
            f,
            "downloading {}: {percent}% of {}",
            self.version,
            crate::size::show(self.total_bytes)
        )
    }
}

impl MemberStatus {
    /// Returns whether the peer's report has arrived. A controller may report no channel.
    pub fn has_reported(&self) -> bool {
        self.name.is_some() || !self.channels.is_empty()
    }

    /// Returns the peer's name, or the first 12 digits of its id while the name is unknown.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.node.chars().take(12).collect())
    }
}

/// One channel on a peer, as last reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberChannel {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation that the peer has received, or 0; `rejected` refers to it.
    #[serde(default)]
    pub generation: u64,
    /// Generation that the peer serves, or 0.
    pub active_generation: u64,
    /// Version that the peer serves, if this node knows its name.
    pub active: Option<String>,
    /// Digest that the peer serves.
    pub active_digest: Option<Digest>,
    /// The reason why the peer rejected the newest generation, if it did.
    pub rejected: Option<Rejection>,
}

impl MemberChannel {
    /// Returns a channel on which no version is known.
    pub fn idle(channel: &str) -> MemberChannel {
        MemberChannel {
            channel: channel.to_owned(),
            generation: 0,
            active_generation: 0,
            active: None,
            active_digest: None,
            rejected: None,
        }
    }
}

impl From<&ChannelStatus> for MemberChannel {
    fn from(own: &ChannelStatus) -> MemberChannel {
        let ChannelStatus {
            channel,
            generation,
            active_generation,
            active,
            active_digest,
            rejected,
            ..
        } = own.clone();
        MemberChannel { channel, generation, active_generation, active, active_digest, rejected }
    }
}

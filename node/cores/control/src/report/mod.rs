//! The report that each node gossips about itself.
//!
//! | file | holds |
//! |---|---|
//! | this one | the fields that every node writes |
//! | `roles` | those that only a controller, the leader or a sidecar writes |
//! | `positional` | the frozen first part of the encoding |
//! | `tagged` | the entries after it: **a new field is one line there** |
//! | `size` | what an oversized report drops; a new list or text needs a place in that order |
//! | `release` | the release of Cairn that the node runs |
//!
//! `node/reporting.rs` fills in the fields.

mod codec;
pub(crate) mod details;
mod field;
mod positional;
mod release;
mod roles;
pub(crate) mod settings;
mod size;
mod tagged;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_core::files::Integrity;
use cairn_games::{
    GameHealth, Lengths, Loading, Measurements, RequestCounts, Runs, Servers, ServiceCounts,
    Uptimes,
};
use cairn_gossip::{NodeId, Replica};
use cairn_merkle::Digest;
use cairn_types::health::Refusal;
use cairn_types::overrides::RunningOverride;
use cairn_types::status::{
    ChannelStatus, Download, MemberChannel, NodeRollout, Rejection, is_transient,
};
use cairn_types::traffic::Usage;
use serde::{Deserialize, Serialize};

pub(crate) use self::positional::take_or_default;
pub(crate) use self::release::LEVEL;
pub(crate) use self::roles::{
    Challenge, ControllerReport, GateHold, LeaderReport, PodLoop, SidecarReport, StepTraffic,
    StorageReport,
};
use crate::host::deviation::Deviation;

/// Returns the reporting interval for fast-changing counts, so that a fleet sends at most 50 reports a
/// second.
pub(crate) fn report_interval(replica: &Replica) -> Duration {
    (Duration::from_millis(20) * replica.others_count() as u32).max(Duration::from_millis(500))
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Report {
    // Identity.
    pub(crate) name: String,
    /// The gossip address.
    pub(crate) addr: String,
    /// See [`Report::release`].
    pub(crate) level: u8,
    /// Empty if the node has no zone.
    pub(crate) zone: String,
    /// `None` if labels are not reported.
    pub(crate) labels: Option<Vec<String>>,
    pub(crate) no_games: bool,

    // Trust.
    /// The id of the trusted root key.
    pub(crate) root: String,
    /// The node has no usable `controller.key`.
    pub(crate) keyless: bool,
    /// The names of the cluster secrets, the presented one first.
    pub(crate) secrets: Vec<String>,
    /// The names of the keys that were revoked, and that the key list authorizes again.
    pub(crate) reinstated_keys: Vec<String>,

    // The process and its host.
    pub(crate) is_leaving: bool,
    /// The previous process ended without a graceful stop.
    pub(crate) follows_crash: bool,
    /// The node refuses events and versions, because its disk is full or hung.
    pub(crate) disk_full: bool,
    /// The cause of `disk_full` is a hung disk.
    pub(crate) disk_hung: bool,
    /// The node has run late for a while.
    pub(crate) is_overloaded: bool,
    /// See [`Replica::freezes_count`].
    pub(crate) freezes_count: u32,
    /// See [`Facts::clock_offset_ms`](crate::Facts::clock_offset_ms).
    pub(crate) clock_offset_ms: i64,
    /// The expiry, in seconds since the Unix epoch, of each certificate that is due for renewal, by its setting.
    pub(crate) expiring_certificates: BTreeMap<String, u64>,

    // Its view of the fleet.
    /// `None` if the node has no coordinator.
    pub(crate) reachability: Option<Reachability>,
    pub(crate) floor: Floor,
    /// The node knows the fleet's membership, so a controller that has just started may rely on it.
    pub(crate) knows_members: bool,
    /// Limited to a few peers.
    pub(crate) diverged: Vec<Divergence>,

    // Channels.
    pub(crate) channels: Vec<ChannelReport>,
    /// Some channels may be missing from this report.
    pub(crate) truncated: bool,
    /// The long downloads of desired versions that are making progress.
    pub(crate) downloads: Vec<Download>,
    /// The digest of the kill switches in effect.
    pub(crate) kills: u64,
    pub(crate) overrides: Vec<RunningOverride>,
    pub(crate) deviations: Vec<Deviation>,
    pub(crate) rollouts: Vec<Participation>,
    /// The canary failures that the node relays for running rollouts.
    pub(crate) relayed: Vec<RelayedFailure>,
    /// The objects that this node's bridge refuses.
    pub(crate) refusals: Vec<Refusal>,

    // Games.
    /// The connected games and used triggers of each channel.
    pub(crate) usage: Vec<Usage>,
    pub(crate) games: Vec<GameHealth>,
    /// The node's runs, by channel.
    pub(crate) runs: BTreeMap<String, Runs>,
    /// By channel. It is not rate-limited, so the report that confirms a change also shows the games that lack it.
    pub(crate) loading: BTreeMap<String, Loading>,
    pub(crate) game_zones: Vec<String>,
    /// Set while a long-lived node stops: the channels whose games still run, each with the digest of its kill
    /// switches.
    pub(crate) running_games: BTreeMap<String, u64>,
    /// Those of these channels whose games an SDK or a probe shows.
    pub(crate) observed_games: BTreeSet<String>,
    /// By channel.
    pub(crate) stranded_games: BTreeMap<String, StrandedGames>,
    /// See [`Host::unserved_channels`](crate::Host::unserved_channels).
    pub(crate) unserved_channels: Vec<String>,
    /// By channel; see [`Host::tolerated_omission`](crate::Host::tolerated_omission).
    pub(crate) omissions: BTreeMap<String, String>,
    /// See [`Agent::holds_cursors`](cairn_core::Agent::holds_cursors).
    pub(crate) holds_cursors: bool,

    // Empty on nodes without the role.
    pub(crate) controller: ControllerReport,
    pub(crate) leader: LeaderReport,
    pub(crate) sidecar: SidecarReport,

    /// Set by the receiver: the parts that were malformed, and so have their default values.
    pub(crate) unreadable: Vec<String>,
}

/// A node's [recovery floor](crate::startup::recovery).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Floor {
    /// The node has no floor yet.
    #[default]
    Unknown,
    /// A controller presumes a restore, and waits for a node with a settled floor.
    Presumed(u64),
    Settled(u64),
}

/// In-process games that ran when their agent stopped, and that its present settings do not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StrandedGames {
    pub(crate) version: Option<Digest>,
    /// The digest of their channel's kill switches.
    pub(crate) kills: u64,
    /// The time of the stop since the Unix epoch.
    pub(crate) stopped_ms: u64,
}

/// A difference from a peer that has outlasted its repairs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Divergence {
    pub(crate) peer: NodeId,
    /// The differing records that the reporting node has.
    pub(crate) records: Vec<String>,
}

/// A canary's failure, relayed for a leader that started after the canary had restarted or left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RelayedFailure {
    pub(crate) channel: String,
    /// A generation of the rollout, and its salt.
    pub(crate) generation: u64,
    pub(crate) salt: u64,
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) reason: String,
}

/// A node's state on one channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChannelReport {
    pub(crate) channel: String,
    /// The newest generation received; `rejected` refers to it.
    pub(crate) generation: u64,
    pub(crate) active_generation: u64,
    pub(crate) active_digest: Option<Digest>,
    pub(crate) rejected: Option<Rejection>,
}

/// A node's part in a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Participation {
    pub(crate) channel: String,
    pub(crate) generation: u64,
    /// Whether the node is a canary, and so should serve the new version.
    pub(crate) included: bool,
    /// The first gate that failed during this rollout.
    pub(crate) failed: Option<Rejection>,
    /// The step that added the node. Encoded separately, like `step`.
    #[serde(skip)]
    pub(crate) added_by: Option<u8>,
    /// The step of `generation`.
    #[serde(skip)]
    pub(crate) step: Option<u8>,
    /// Successful evaluations in `step`, up to the minimum that the plan requires.
    #[serde(skip)]
    pub(crate) evaluations: u32,
    #[serde(skip)]
    pub(crate) measured: Measurements,
    #[serde(skip)]
    pub(crate) servers: Servers,
    #[serde(skip)]
    pub(crate) lengths: Lengths,
    #[serde(skip)]
    pub(crate) integrity: Integrity,
    #[serde(skip)]
    pub(crate) requests: RequestCounts,
    #[serde(skip)]
    pub(crate) uptimes: Uptimes,
    /// The `requests` by program.
    #[serde(skip)]
    pub(crate) services: BTreeMap<String, ServiceCounts>,
}

/// A node's view of the coordinator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reachability {
    /// The node watches the coordinator, which responded within the last seconds.
    pub(crate) reaches: bool,
    pub(crate) is_leader: bool,
    /// Failed attempts since the last success or backoff. Nodes with fewer try first.
    pub(crate) failures: u32,
    /// A copy of [`Report::keyless`].
    #[serde(skip)]
    pub(crate) keyless: bool,
}

impl ChannelReport {
    /// Returns a channel without a version.
    pub(crate) fn idle(channel: &str) -> ChannelReport {
        let channel = channel.to_owned();
        ChannelReport {
            channel,
            generation: 0,
            active_generation: 0,
            active_digest: None,
            rejected: None,
        }
    }
}

impl From<ChannelStatus> for ChannelReport {
    fn from(status: ChannelStatus) -> ChannelReport {
        let ChannelStatus {
            channel, generation, active_generation, active_digest, rejected, ..
        } = status;
        ChannelReport { channel, generation, active_generation, active_digest, rejected }
    }
}

impl From<&ChannelReport> for MemberChannel {
    fn from(served: &ChannelReport) -> MemberChannel {
        let ChannelReport { channel, generation, active_generation, active_digest, rejected } =
            served.clone();
        MemberChannel {
            channel,
            generation,
            active_generation,
            active: None,
            active_digest,
            rejected,
        }
    }
}

impl From<&Participation> for NodeRollout {
    fn from(part: &Participation) -> NodeRollout {
        let Participation { channel, generation, included, failed, .. } = part.clone();
        NodeRollout { channel, generation, included, failed }
    }
}

impl Report {
    /// Returns whether the report has a failed gate, a rejected version or a relayed failure.
    pub(crate) fn has_failure(&self) -> bool {
        let mut rejections = self.channels.iter().filter_map(|served| served.rejected.as_ref());
        !self.relayed.is_empty()
            || self.rollouts.iter().any(|part| part.failed.is_some())
            || rejections.any(|rejected| !is_transient(&rejected.code))
    }

    pub(crate) fn channel(&self, channel: &str) -> Option<&ChannelReport> {
        self.channels.iter().find(|served| served.channel == channel)
    }

    /// Returns the channels whose games a stopped node has left running, each with the digest of its kill switches.
    pub(crate) fn games_left_running(&self) -> impl Iterator<Item = (&String, u64)> {
        self.running_games.iter().map(|(channel, kills)| (channel, *kills))
    }

    /// Returns whether an SDK or a probe showed such games.
    pub(crate) fn has_observed_games(&self, channel: &str) -> bool {
        self.observed_games.contains(channel)
            || self.usage.iter().any(|usage| usage.channel == channel && !usage.games.is_empty())
    }

    /// Describes the games of a channel that lack the node's kill switches.
    pub(crate) fn games_without_kills(&self, channel: &str) -> Option<&String> {
        self.loading.get(channel)?.without_kills.as_ref()
    }

    /// Returns the channels on which a game has yet to confirm the last change.
    pub(crate) fn awaited_channels(&self) -> impl Iterator<Item = &String> {
        self.loading.iter().filter(|(_, one)| one.is_awaited).map(|(channel, _)| channel)
    }

    pub(crate) fn rollout(&self, channel: &str) -> Option<&Participation> {
        self.rollouts.iter().find(|rollout| rollout.channel == channel)
    }

    /// Returns whether the node serves a channel, or the report cannot rule that out.
    pub(crate) fn may_serve(&self, channel: &str) -> bool {
        self.truncated || self.channel(channel).is_some()
    }
}

//! `GET /v1/status` and `/readyz`: the state of one agent and of the peers that it sees.

mod findings;
mod members;
mod missed_games;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

pub use self::members::{Download, MemberChannel, MemberState, MemberStatus, StoppedHost};
pub use self::missed_games::{MissCause, MissedGames};
use crate::blocker::Blocker;
use crate::durability::Durability;
use crate::health::Finding;
use crate::kills::KillStatus;
use crate::overrides::RunningOverride;
use crate::traffic::{ProgramRuns, Usage};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Status {
    /// This node's id, 32 hex digits.
    pub node: String,
    pub name: String,
    /// The zone of the node's games, if set.
    pub zone: Option<String>,
    /// The node's labels.
    pub labels: Option<Vec<String>>,
    /// Whether games read from this node. A node without games is never a canary.
    #[serde(default = "yes")]
    pub has_games: bool,
    /// Whether this node is a controller, i.e. is configured with a coordinator.
    #[serde(default = "yes")]
    pub controller: bool,
    /// Whether this node forwards its events to a controller.
    #[serde(default)]
    pub ephemeral: bool,
    /// The fleet id; absent until the fleet's first release.
    pub fleet: Option<String>,
    /// The error message if a seed or an inbound peer was rejected because it belongs to another fleet.
    pub foreign_peer: Option<String>,
    /// The phase of this node's start-up.
    #[serde(default)]
    pub startup: crate::startup::Phase,
    /// Whether this node has just started and may not know all members yet.
    #[serde(default)]
    pub joining: bool,
    /// Whether `joining` is set only because former members have not reconnected.
    #[serde(default)]
    pub awaits_members: bool,
    /// While `awaits_members` is set, the names of the absent hosts by channel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absent: Option<std::collections::BTreeMap<String, Vec<String>>>,
    /// Whether this controller has just started, and is still storing the records that it read from its coordinator.
    #[serde(default)]
    pub storing_records: bool,
    /// Whether this controller was rebuilt or restored, and still waits for the records that its fleet has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recovering: bool,
    /// The nodes that were rejected in the last few seconds because they belong to another fleet.
    #[serde(default)]
    pub locked_out: Vec<LockedOut>,
    /// The gossip listen address.
    #[serde(default)]
    pub gossip: String,
    /// The origin id of the events accepted here, which is the node's own.
    #[serde(default)]
    pub origin: String,
    /// Number of starts with this state directory.
    #[serde(default)]
    pub incarnation: u32,
    /// Merkle root of the content. Nodes with equal `root` and `vector` have equal state.
    #[serde(default)]
    pub root: Digest,
    /// Delivered events per stream, `origin-incarnation` → highest contiguous sequence.
    #[serde(default)]
    pub vector: std::collections::BTreeMap<String, u64>,
    /// Everything that needs attention, most severe first.
    #[serde(default)]
    pub findings: Vec<Finding>,
    /// The messages of the findings that fail `status --check`; empty if healthy.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The messages of the findings that never fail it.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The messages of the findings that fail only `status --check --strict`.
    #[serde(default)]
    pub game_warnings: Vec<String>,
    /// The problems that keep a release or a rollback from succeeding, or soon will.
    #[serde(default)]
    pub blockers: Vec<Blocker>,
    /// Peers, each once, this node not included.
    #[serde(default)]
    pub members: Vec<MemberStatus>,
    /// The long-lived agents that have stopped while their games ran, with one entry for each channel.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<StoppedHost>,
    /// Configured seeds through which this node cannot join the cluster.
    #[serde(default)]
    pub seeds: Vec<SeedStatus>,
    /// One entry per configured channel, in that order.
    pub channels: Vec<ChannelStatus>,
    /// This node's long downloads that are making progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub downloads: Vec<Download>,
    /// The zones that games have named since the agent started, or [`ANY_ZONE`](crate::traffic::ANY_ZONE).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub game_zones: Vec<String>,
    /// The games on this node, for each channel that has any.
    #[serde(default)]
    pub usage: Vec<Usage>,
    /// The ended runs on recent versions: the fleet's on a controller, and otherwise this node's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<ProgramRuns>,
    /// The pinned games of all live nodes, including this one.
    #[serde(default)]
    pub pins: Vec<Pins>,
    /// The channels on which some game has yet to confirm a change of the last seconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaits_games: Vec<String>,
    /// The games that are known not to follow their channel. Commands wait for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_games: Vec<MissedGames>,
    /// The scheduled overrides that are in effect on any live node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<RunningOverride>,
    /// This node's status in each running staged rollout.
    #[serde(default)]
    pub trials: Vec<NodeRollout>,
    /// The active kill switches of all channels.
    #[serde(default)]
    pub kills: Vec<KillStatus>,
    /// This node's view of the coordinator.
    pub coordinator: CoordinatorStatus,
    /// The coordinator's stored state.
    pub durability: Option<Durability>,
    /// The keys that this node trusts.
    #[serde(default)]
    pub keys: KeysStatus,
    /// The names of the cluster secrets in effect, the presented one first.
    #[serde(default)]
    pub secrets: Vec<String>,
    /// Events delivered here since the start of this process.
    #[serde(default)]
    pub delivered_count: u64,
    /// Duplicates rejected here since the start of this process.
    #[serde(default)]
    pub duplicates_count: u64,
    /// Size of the local event log.
    #[serde(default)]
    pub log_bytes: u64,
    /// Maximum size of the event log; beyond it, the oldest events are evicted.
    #[serde(default)]
    pub log_bytes_max: u64,
    /// Details of the event log.
    #[serde(default)]
    pub log: LogStatus,
    /// Milliseconds since this process started the agent.
    #[serde(default)]
    pub uptime_ms: u64,
}

/// Maximum number of controllers that a message names.
const CONTROLLERS_SHOWN_MAX: usize = 5;

/// Stands for the channels of a controller that has none, in the gossiped report of a 0.11 agent.
pub const NO_CHANNEL: &str = "(none)";

impl Status {
    /// Returns whether the node is in its initial join phase. Rollbacks wait for this, but not for absent
    /// members.
    pub fn is_starting(&self) -> bool {
        self.joining && !self.awaits_members
    }

    /// Returns whether this is a controller that has not stored its coordinator's first answer. With an
    /// empty disk, it knows no channel until then.
    pub fn is_loading(&self) -> bool {
        self.storing_records
            || (self.controller && self.coordinator.detail.as_deref() == Some(NO_ANSWER_YET))
    }

    /// Returns the channels that this node or another one serves.
    pub fn fleet_channels(&self) -> std::collections::BTreeSet<&str> {
        let others =
            self.members.iter().flat_map(|member| &member.channels).map(|one| one.channel.as_str());
        self.channels.iter().map(|own| own.channel.as_str()).chain(others).collect()
    }

    /// Returns a few of the other live controllers, each with its API address if known.
    pub fn controllers(&self) -> Vec<String> {
        let controllers = self.members.iter().filter(|member| member.controller && member.alive);
        let describe = |member: &MemberStatus| match &member.api {
            Some(api) => format!("{} ({api})", member.label()),
            None => member.label(),
        };
        controllers.take(CONTROLLERS_SHOWN_MAX).map(describe).collect()
    }
}

/// The versions, other than the live one, that the games of one node and channel have pinned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    /// The node's name.
    pub name: String,
    pub channel: String,
    pub versions: Vec<String>,
}

/// One channel on this node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ChannelStatus {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation received, or 0.
    pub generation: u64,
    /// The version that this node should serve: during a staged rollout, the baseline until it becomes a
    /// canary.
    pub desired: Option<String>,
    pub desired_digest: Option<Digest>,
    /// The local progress of the desired version.
    #[serde(default)]
    pub progress: Progress,
    /// The reason why the desired version was rejected, failed to reload, or is pending.
    pub rejected: Option<Rejection>,
    /// Generation that serves reads, 0 when none. With `--files`, it advances once the reload has ended.
    pub active_generation: u64,
    /// Version that serves reads.
    pub active: Option<String>,
    pub active_digest: Option<Digest>,
    /// Versions that can become live here without a download.
    #[serde(default)]
    pub staged: Vec<String>,
    /// Milliseconds since the last update about this channel from the coordinator or a peer.
    #[serde(default)]
    pub staleness_ms: u64,
    /// The actor of the newest directive.
    pub actor: Option<String>,
    /// The reason of the newest directive.
    pub reason: Option<String>,
    /// Whether new releases are blocked.
    #[serde(default)]
    pub frozen: bool,
    /// A description of the managed files that were changed on this host.
    pub drift: Option<String>,
}

/// The stages of a version on this node, in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    /// No directive yet.
    #[default]
    None,
    /// A directive for the version was received.
    Heard,
    /// All content has arrived.
    Fetched,
    /// Signature, Merkle root and limits are valid.
    Verified,
    /// The content is durable on this node.
    Stored,
    /// Memory-mappable image built, code compiled, smoke evaluation passed.
    Staged,
    /// The version serves reads.
    Active,
    /// A stage failed; the live version is unchanged.
    Rejected,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

impl Progress {
    /// Returns the name used in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Progress::None => "none",
            Progress::Heard => "heard",
            Progress::Fetched => "fetched",
            Progress::Verified => "verified",
            Progress::Stored => "stored",
            Progress::Staged => "staged",
            Progress::Active => "active",
            Progress::Rejected => "rejected",
            Progress::Unknown => "unknown",
        }
    }
}

/// The reason why a node rejected a version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// Code, such as `stage.compile`.
    pub code: String,
    /// A description of the error, with values.
    pub reason: String,
}

impl Rejection {
    /// Returns whether this is no fault, but a reload that a busy server has postponed.
    pub fn is_pending(&self) -> bool {
        self.code == RELOAD_PENDING_CODE
    }

    /// Returns whether games may lack the version's files, even if the agent serves it.
    pub fn is_unwritten(&self) -> bool {
        self.code == DISK_CODE
    }

    /// Returns the state of the version, for display.
    pub fn label(&self) -> &'static str {
        match &self.code {
            _ if self.is_pending() => "pending",
            code if is_transient(code) => "retrying",
            code if is_reload_fault(code) => "not reloaded",
            _ => "rejected",
        }
    }
}

/// A node's status in a staged rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRollout {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The generation that this status refers to.
    pub generation: u64,
    /// Whether a step has included the node, so that it should serve the new version.
    pub included: bool,
    /// The rollout health check that failed on the node, with the reason.
    pub failed: Option<Rejection>,
}

/// A node that is rejected because it belongs to another fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedOut {
    pub name: String,
    /// The gossip address.
    pub addr: String,
    /// The id of the node's fleet.
    pub fleet: String,
    /// The channels that games read from the node, if it has named them.
    pub game_channels: Option<Vec<String>>,
}

/// A configured seed through which this node cannot join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedStatus {
    /// The address as configured.
    pub addr: String,
    /// The connection error, or the reason why the seed is not a member.
    pub reason: String,
}

/// The keys that this node trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeysStatus {
    /// The cluster's id.
    pub cluster: Digest,
    /// Id of the root key.
    pub root: String,
    /// Serial of the key list in effect.
    pub serial: u64,
    /// The id of the `controller.key` that this node signs with, if the list authorises one that it has.
    pub controller: Option<String>,
    /// Set if the last received key list belongs to another cluster or root key: this node and the sender do
    /// not trust the same keys.
    pub refused: Option<String>,
    /// The channels that require a second person, as `<ruleset>/<name>` or `<ruleset>/*`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approval: Vec<String>,
    /// The keys whose revocation this node has seen, and the list in effect lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reinstated: Vec<String>,
}

/// The coordinator as this node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorStatus {
    /// Whether the coordinator responds to this node or, if `watches` is false, to the peers that watch it.
    pub reachable: bool,
    /// The reason why the coordinator is unreachable or unusable.
    pub detail: Option<String>,
    /// The elected controller, if known.
    pub leader: Option<String>,
    /// Whether this node watches the coordinator. Other nodes rely on the watchers' reports.
    #[serde(default)]
    pub watches: bool,
    /// Whether a live member has `controller.key`, without which staged rollouts do not advance.
    #[serde(default = "yes")]
    pub moves_releases: bool,
    /// Always true. A 0.11 client takes its absence for an old controller.
    #[serde(default)]
    pub checks_games: bool,
    /// The names of the live controllers that are too old.
    #[serde(default)]
    pub controllers_before_0_11: Vec<String>,
}

impl CoordinatorStatus {
    /// Returns whether the coordinator is reachable and belongs to this fleet.
    pub fn is_usable(&self) -> bool {
        self.reachable && self.detail.is_none()
    }
}

/// The serde default of flags that are true unless stated.
fn yes() -> bool {
    true
}

/// The event log of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStatus {
    /// Number of retained events.
    pub events: u64,
    /// Total size of the retained events.
    pub bytes: u64,
    /// Maximum size; the oldest events are evicted first.
    pub bytes_max: u64,
    /// Approximate age of the oldest event.
    pub age_ms: u64,
    /// The retention period.
    pub age_max_ms: u64,
    /// Number of streams: each publishing node starts a new one after a restart, and about once a day.
    pub streams: usize,
    /// Maximum number of streams; further publishers are rejected.
    pub streams_max: usize,
    /// Consumer names with a stored cursor.
    #[serde(default)]
    pub consumers: usize,
    /// Maximum number of consumers; further ones are rejected.
    #[serde(default)]
    pub consumers_max: usize,
    /// Number of dead-lettered events, which this node accepted while isolated for longer than the retention
    /// period. An operator must republish or drop them.
    pub set_aside: u64,
    /// Whether the oldest events were evicted by the size limit rather than by age.
    #[serde(default)]
    pub short: bool,
    /// A problem that needs attention.
    pub problem: Option<String>,
}

/// Whether this node can serve, and what is degraded.
///
/// Ready means that every configured channel has a last-good version loaded, never that the
/// coordinator is reachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// Whether reads are served on every configured channel.
    pub ready: bool,
    /// One line per check, worst first.
    pub checks: Vec<Check>,
}

/// One line of `readyz?verbose`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The subject of the check: `channel treasure_hunt/prod`, `coordinator`, `store`.
    pub name: String,
    pub ok: bool,
    /// Whether readiness depends on the check.
    pub required: bool,
    /// The observed state.
    pub detail: String,
}

/// The [`CoordinatorStatus::detail`] until the coordinator's first response.
pub const NO_ANSWER_YET: &str = "no answer yet";

/// The code for content that could not be fetched yet. The fetch is retried.
pub const FETCH_CODE: &str = "fetch";

/// The code of a version whose files `--check-files` has rejected.
pub const CHECK_CODE: &str = "stage.check";
/// The code of a version with a template that this host cannot render.
pub const TEMPLATE_CODE: &str = "stage.template";
/// The code of a version whose reload a busy server has postponed. As a host fault, it is transient.
pub const RELOAD_PENDING_CODE: &str = "host.reload_pending";
/// The code of a version that is live although `--on-activate` has failed.
pub const RELOAD_FAILED_CODE: &str = "reload.failed";
/// The code of a version that is live although `--on-activate` has timed out.
pub const RELOAD_TIMEOUT_CODE: &str = "reload.timeout";

/// Returns whether `code` means that the version is live, but the program may not have loaded it.
pub fn is_reload_fault(code: &str) -> bool {
    [RELOAD_FAILED_CODE, RELOAD_TIMEOUT_CODE].contains(&code)
}

/// Returns whether a fault with this code is transient: the node retries, and the version is not rejected.
pub fn is_transient(code: &str) -> bool {
    code == FETCH_CODE || is_host_fault(code)
}

pub const HOST_FAULT_PREFIX: &str = "host.";
/// The code of a failed read or write in the state directory or the games' directory.
pub const DISK_CODE: &str = "host.disk";

/// Returns whether `code` is a host-local fault. The host retries, and does not reject the version.
pub fn is_host_fault(code: &str) -> bool {
    code.starts_with(HOST_FAULT_PREFIX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_with_missing_and_unknown_fields_is_read() {
        let status: Status = serde_json::from_value(json!({
            "node": "a", "name": "one", "added_later": 1,
            "channels": [
                {"channel": "h/p", "generation": 2, "active_generation": 1, "progress": "warming"},
            ],
            "members": [{"node": "b"}, {"node": "c", "state": "draining", "alive": false}],
            "coordinator": {"reachable": true},
        }))
        .unwrap();
        assert_eq!(status.channels[0].progress, Progress::Unknown);
        let members: Vec<_> = status.members.iter().map(|one| (one.state, one.alive)).collect();
        assert_eq!(members, [(MemberState::Up, true), (MemberState::Unknown, false)]);
        assert!(status.log == LogStatus::default() && status.coordinator.moves_releases);
    }

    #[test]
    fn other_json_is_not_a_status() {
        assert!(serde_json::from_value::<Status>(json!({"status": "ok"})).is_err());
    }

    #[test]
    fn names_match_the_json() {
        use MemberState::{DiskFull, Down, Lagging, OtherRoot, Pending, Rejecting, Stopped, Up};
        use Progress::{Active, Fetched, Heard, Rejected, Staged, Stored, Verified};
        for state in [Up, Pending, Stopped, Lagging, DiskFull, Rejecting, OtherRoot, Down] {
            assert_eq!(json!(state), state.name());
        }
        for step in [Progress::None, Heard, Fetched, Verified, Stored, Staged, Active, Rejected] {
            assert_eq!(json!(step), step.name());
        }
    }
}

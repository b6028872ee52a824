//! `GET /v1/status` and `/readyz`: the state of one agent and of the peers that it sees.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::blocker::Blocker;
use crate::durability::Durability;
use crate::kills::KillStatus;
use crate::traffic::Usage;

/// What this node knows, at one moment.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Status {
    /// This node's id, 32 hex digits.
    pub node: String,
    /// Its name for people.
    pub name: String,
    /// The zone of its games, if it has one.
    pub zone: Option<String>,
    /// Its labels; absent if the agent is too old to report them.
    pub labels: Option<Vec<String>>,
    /// Whether games read from it. A node without games is never a canary.
    #[serde(default = "yes")]
    pub has_games: bool,
    /// Whether it is a controller: it has a coordinator in its settings.
    #[serde(default = "yes")]
    pub controller: bool,
    /// Whether it forwards its events to a controller.
    #[serde(default)]
    pub ephemeral: bool,
    /// The id of its fleet; absent until the fleet's first release.
    pub fleet: Option<String>,
    /// Why a seed, or a node that dials this one, is refused as part of another fleet.
    pub foreign_peer: Option<String>,
    /// Whether it has just started and may not know all members yet.
    #[serde(default)]
    pub joining: bool,
    /// Whether it is joining only because members that its fleet had have not been heard from.
    #[serde(default)]
    pub awaits_members: bool,
    /// The nodes that it has refused in the last seconds as part of another fleet.
    #[serde(default)]
    pub locked_out: Vec<LockedOut>,
    /// Where it listens for peers.
    #[serde(default)]
    pub gossip: String,
    /// The origin of the events it accepts: the node itself.
    #[serde(default)]
    pub origin: String,
    /// How often this state directory has been started.
    #[serde(default)]
    pub incarnation: u32,
    /// Content root: equal root and equal vector mean equal state.
    #[serde(default)]
    pub root: Digest,
    /// Delivered events per stream, `origin-life` → highest contiguous sequence.
    #[serde(default)]
    pub vector: std::collections::BTreeMap<String, u64>,
    /// What somebody should look at, one sentence each; empty when all is well.
    #[serde(default)]
    pub problems: Vec<String>,
    /// Conditions worth knowing that do not fail `status --check`, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Hung or stuck games and failure signals, which fail only `status --check --strict`.
    #[serde(default)]
    pub game_warnings: Vec<String>,
    /// The problems that keep a release or a rollback from succeeding, or soon will.
    #[serde(default)]
    pub blockers: Vec<Blocker>,
    /// Peers, each once, this node not included.
    #[serde(default)]
    pub members: Vec<MemberStatus>,
    /// Seeds of the settings through which this node does not get into the cluster.
    #[serde(default)]
    pub seeds: Vec<SeedStatus>,
    /// One entry per configured channel, in that order.
    pub channels: Vec<ChannelStatus>,
    /// The games on this node, for each channel that has any.
    #[serde(default)]
    pub usage: Vec<Usage>,
    /// How this node does in releases in steps.
    #[serde(default)]
    pub trials: Vec<Trial>,
    /// What is switched off, on any channel.
    #[serde(default)]
    pub kills: Vec<KillStatus>,
    /// The coordinator from here.
    pub coordinator: CoordinatorStatus,
    /// The coordinator's stored state; absent if the agent is too old to report it.
    pub durability: Option<Durability>,
    /// Whom this node believes.
    #[serde(default)]
    pub keys: KeysStatus,
    /// Events delivered here since the start of this process.
    #[serde(default)]
    pub delivered_count: u64,
    /// Duplicates rejected here since the start of this process.
    #[serde(default)]
    pub duplicates_count: u64,
    /// Bytes of the event log here.
    #[serde(default)]
    pub log_bytes: u64,
    /// How many it may hold: beyond it the oldest go.
    #[serde(default)]
    pub log_bytes_max: u64,
    /// More of the event log; all zero if the agent is too old to report it.
    #[serde(default)]
    pub log: LogStatus,
    /// Milliseconds since this process started the agent.
    #[serde(default)]
    pub uptime_ms: u64,
}

/// Most controllers that a message names.
const CONTROLLERS_SHOWN_MAX: usize = 5;

/// Stands in for the channels of a controller that has none. Releases before 0.6 take an empty list for a missing
/// report, and their commands would wait for it forever.
pub const NO_CHANNEL: &str = "(none)";

impl Status {
    /// Whether it is in the first moments of joining. A rollback may wait for those, but not for absent members.
    pub fn is_starting(&self) -> bool {
        self.joining && !self.awaits_members
    }

    /// Adds [`NO_CHANNEL`] where a client before 0.6 needs it.
    pub fn add_placeholders(&mut self) {
        for member in &mut self.members {
            if member.has_reported() && member.channels.is_empty() {
                member.channels.push(MemberChannel::idle(NO_CHANNEL));
            }
        }
    }

    /// Whether this is a controller that still waits for its coordinator's first answer. With an empty disk, it
    /// knows no channel until then.
    pub fn is_loading(&self) -> bool {
        self.controller && self.coordinator.detail.as_deref() == Some(NO_ANSWER_YET)
    }

    /// The channels that this node or another one serves.
    pub fn fleet_channels(&self) -> std::collections::BTreeSet<&str> {
        let others =
            self.members.iter().flat_map(|member| &member.channels).map(|one| one.channel.as_str());
        let others = others.filter(|name| *name != NO_CHANNEL);
        self.channels.iter().map(|own| own.channel.as_str()).chain(others).collect()
    }

    /// Some of the other controllers that are alive, each with the address of its API if that is known.
    pub fn controllers(&self) -> Vec<String> {
        let controllers = self.members.iter().filter(|member| member.controller && member.alive);
        let shown = |member: &MemberStatus| match &member.api {
            Some(api) => format!("{} ({api})", member.label()),
            None => member.label(),
        };
        controllers.take(CONTROLLERS_SHOWN_MAX).map(shown).collect()
    }
}

/// One channel on this node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChannelStatus {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation heard here, 0 when none.
    pub generation: u64,
    /// Version that the newest directive wants here: in a release in steps the old one, until the
    /// step of this node comes.
    pub desired: Option<String>,
    /// Its digest.
    pub desired_digest: Option<Digest>,
    /// How far the desired version got here.
    #[serde(default)]
    pub progress: Progress,
    /// Why it was rejected here, or why its reload failed.
    pub rejected: Option<Rejection>,
    /// Generation that answers reads, 0 when none. With `--files`, it advances once the reload has ended.
    pub active_generation: u64,
    /// Version that answers reads.
    pub active: Option<String>,
    /// Digest that answers reads.
    pub active_digest: Option<Digest>,
    /// Versions that can become live here without a download.
    #[serde(default)]
    pub staged: Vec<String>,
    /// Milliseconds since coordinator or peers last spoke about this channel.
    #[serde(default)]
    pub staleness_ms: u64,
    /// Who asked for the newest generation.
    pub actor: Option<String>,
    /// Why.
    pub reason: Option<String>,
    /// Whether the channel takes no new version.
    #[serde(default)]
    pub frozen: bool,
}

/// How far a version got on this node, in the order of the progress pointers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    /// No directive yet.
    #[default]
    None,
    /// A directive names it.
    Heard,
    /// All its bytes arrived.
    Fetched,
    /// Signature, root and limits hold.
    Verified,
    /// It is durable here.
    Stored,
    /// Image built, code compiled, smoke evaluation passed.
    Staged,
    /// It answers reads.
    Active,
    /// It failed a step; the live version stays.
    Rejected,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

impl Progress {
    /// The name that it has in JSON.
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

/// Why a version was rejected on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// Code, such as `stage.compile`.
    pub code: String,
    /// What happened, with values.
    pub reason: String,
}

/// What is wrong with a node, worst last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// Nothing that this node knows of.
    #[default]
    Up,
    /// It was told to stop.
    Stopped,
    /// It had time enough for the newest generation of a channel, and serves an earlier one.
    Lagging,
    /// Its disk has no room for events and versions.
    DiskFull,
    /// It does not take a version, and serves the one before; or it has failed to reload a version's files.
    Rejecting,
    /// It trusts another root key than this node.
    OtherRoot,
    /// It is no member any more.
    Down,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

impl MemberState {
    /// The name that it has in JSON.
    pub fn name(self) -> &'static str {
        match self {
            MemberState::Up => "up",
            MemberState::Stopped => "stopped",
            MemberState::Lagging => "lagging",
            MemberState::DiskFull => "disk_full",
            MemberState::Rejecting => "rejecting",
            MemberState::OtherRoot => "other_root",
            MemberState::Down => "down",
            MemberState::Unknown => "unknown",
        }
    }

    /// For people.
    pub fn word(self) -> &'static str {
        match self {
            MemberState::Up => "up",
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
    /// Its name for people, once it told.
    pub name: Option<String>,
    /// The zone of its games, if it has one.
    pub zone: Option<String>,
    /// Its labels; absent if it has not reported them.
    pub labels: Option<Vec<String>>,
    /// Whether games read from it.
    #[serde(default = "yes")]
    pub has_games: bool,
    /// Whether it is a controller; false until it has reported.
    #[serde(default = "yes")]
    pub controller: bool,
    /// The URL of its API, if it is a controller of release 0.3 or later.
    pub api: Option<String>,
    /// Where it is dialled, or was. Empty when it is down and ran a release that did not say.
    #[serde(default)]
    pub addr: String,
    /// How it does.
    #[serde(default)]
    pub state: MemberState,
    /// The same with what is wrong, if anything is.
    pub detail: Option<String>,
    /// Whether membership holds it for alive, and it did not say that it stops.
    #[serde(default = "yes")]
    pub alive: bool,
    /// Whether our link to it is up.
    #[serde(default)]
    pub connected: bool,
    /// Milliseconds since it was declared down; none while it lives.
    pub down_ms: Option<u64>,
    /// Whether it watches the coordinator and reaches it.
    #[serde(default)]
    pub watches: bool,
    /// How far its clock is ahead of this node's, negative when it is behind; known of those that
    /// this node speaks with.
    pub clock_ahead_ms: Option<i64>,
    /// Its channels, as it last reported them; see [`MemberStatus::has_reported`].
    #[serde(default)]
    pub channels: Vec<MemberChannel>,
    /// Whether `channels` may be incomplete. That happens only while agents before 0.2 are members.
    #[serde(default)]
    pub channels_truncated: bool,
    /// Its games, for each channel that has any.
    #[serde(default)]
    pub usage: Vec<Usage>,
    /// How it does in releases in steps.
    #[serde(default)]
    pub trials: Vec<Trial>,
}

impl MemberStatus {
    /// Whether its report has arrived. A controller may report no channel.
    pub fn has_reported(&self) -> bool {
        self.name.is_some() || !self.channels.is_empty()
    }

    /// Its name, or the first 12 digits of its id while the name is unknown.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.node.chars().take(12).collect())
    }
}

/// One channel on a peer, as the peer told last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberChannel {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation heard there, 0 when none; `rejected` is about it.
    #[serde(default)]
    pub generation: u64,
    /// Generation that answers reads there, 0 when none.
    pub active_generation: u64,
    /// Version that answers reads there, if this node knows its name.
    pub active: Option<String>,
    /// Digest that answers reads there.
    pub active_digest: Option<Digest>,
    /// Why the newest generation was rejected there, if it was.
    pub rejected: Option<Rejection>,
}

impl MemberChannel {
    /// A channel on which no version is known.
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

/// How a node does in a release in steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The generation that this is about.
    pub generation: u64,
    /// Whether the node's step has come: it is to serve the new version.
    pub included: bool,
    /// Which gate does not hold there, and why.
    pub failed: Option<Rejection>,
}

/// A node that is refused as part of another fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedOut {
    /// Its name.
    pub name: String,
    /// Its gossip address.
    pub addr: String,
    /// The id of its fleet.
    pub fleet: String,
    /// The channels that games read from it; absent before release 0.6.
    pub game_channels: Option<Vec<String>>,
}

/// A seed of the settings where nobody answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedStatus {
    /// As the settings name it.
    pub addr: String,
    /// Why nobody does, or why whoever does is no member.
    pub reason: String,
}

/// Whom this node believes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeysStatus {
    /// The cluster's id.
    pub cluster: Digest,
    /// Id of the root key.
    pub root: String,
    /// Serial of the key list in force.
    pub serial: u64,
    /// The id of the `controller.key` that this node signs with, if the list authorises one that it has.
    pub controller: Option<String>,
    /// Set when the last list that came is of another cluster or another root: this node and whoever
    /// sent it do not trust the same keys.
    pub refused: Option<String>,
}

/// The coordinator as this node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorStatus {
    /// Whether it answers: this node when that watches it, else others that do.
    pub reachable: bool,
    /// Why not, or why this node does not use it all the same.
    pub detail: Option<String>,
    /// The elected controller, if known.
    pub leader: Option<String>,
    /// Whether this node is one of those that watch it; the others hear from them.
    #[serde(default)]
    pub watches: bool,
    /// Whether a live member has `controller.key`: without one nobody moves a release in steps.
    #[serde(default = "yes")]
    pub moves_releases: bool,
    /// Whether every live controller applies the game gates of release 0.6.
    #[serde(default)]
    pub checks_games: bool,
}

impl CoordinatorStatus {
    /// Whether it is reachable and belongs to this fleet.
    pub fn is_usable(&self) -> bool {
        self.reachable && self.detail.is_none()
    }
}

/// What an agent of an earlier release does not say.
fn yes() -> bool {
    true
}

/// The event log of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStatus {
    /// Events that are kept.
    pub events: u64,
    /// Their bytes.
    pub bytes: u64,
    /// How many bytes are kept at most: the oldest go first.
    pub bytes_max: u64,
    /// About how old the oldest event is.
    pub age_ms: u64,
    /// How old events become.
    pub age_max_ms: u64,
    /// Publishers that are known, and each of their starts that is not forgotten.
    pub streams: usize,
    /// How many there may be: one more publisher is refused.
    pub streams_max: usize,
    /// Consumer names with a stored cursor.
    #[serde(default)]
    pub consumers: usize,
    /// How many there may be: one more is refused.
    #[serde(default)]
    pub consumers_max: usize,
    /// Events that this node took while it was alone for longer than anything is kept: they wait for
    /// somebody to decide.
    pub set_aside: u64,
    /// The oldest events went for want of room, not for their age.
    #[serde(default)]
    pub short: bool,
    /// What somebody should look at.
    pub problem: Option<String>,
}

/// Whether this node can serve, and what is degraded.
///
/// Ready means that every configured channel has a last-good version loaded, never that the
/// coordinator is reachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Readiness {
    /// Whether reads are answered on every configured channel.
    pub ready: bool,
    /// One line per check, worst first.
    pub checks: Vec<Check>,
}

/// One line of `readyz?verbose`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Check {
    /// What was checked: `channel treasure_hunt/prod`, `coordinator`, `store`.
    pub name: String,
    /// Whether it holds.
    pub ok: bool,
    /// Whether readiness depends on it.
    pub required: bool,
    /// What was found.
    pub detail: String,
}

/// Why it is not reachable while it was only just asked.
pub const NO_ANSWER_YET: &str = "no answer yet";

/// The code of content that could not be had so far. It is asked for again.
pub const FETCH_CODE: &str = "fetch";

/// The code of a version whose files `--check-files` has rejected.
pub const CHECK_CODE: &str = "stage.check";
/// The code of a version that is live although `--on-activate` has failed.
pub const RELOAD_FAILED_CODE: &str = "reload.failed";
/// The code of a version that is live although `--on-activate` has timed out.
pub const RELOAD_TIMEOUT_CODE: &str = "reload.timeout";

/// Whether a fault with this code concerns a version that is live, but that the program may not have loaded.
pub fn is_of_reload(code: &str) -> bool {
    [RELOAD_FAILED_CODE, RELOAD_TIMEOUT_CODE].contains(&code)
}

/// Whether a fault with this code ends by itself: the version is not rejected, its node tries on.
pub fn is_passing(code: &str) -> bool {
    code == FETCH_CODE || is_of_host(code)
}

/// The prefix of the codes of faults that are local to a host.
pub const HOST: &str = "host.";

/// Whether a fault with this code is one of the machine that it is said of: it is tried again there
/// until it is over, and rejects nothing.
pub fn is_of_host(code: &str) -> bool {
    code.starts_with(HOST)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_of_an_older_or_newer_agent_is_read() {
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
        use MemberState::{DiskFull, Down, Lagging, OtherRoot, Rejecting, Stopped, Up};
        use Progress::{Active, Fetched, Heard, Rejected, Staged, Stored, Verified};
        for state in [Up, Stopped, Lagging, DiskFull, Rejecting, OtherRoot, Down] {
            assert_eq!(json!(state), state.name());
        }
        for step in [Progress::None, Heard, Fetched, Verified, Stored, Staged, Active, Rejected] {
            assert_eq!(json!(step), step.name());
        }
    }
}

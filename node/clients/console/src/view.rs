//! The view model: a snapshot of one channel of a fleet.
//!
//! It is plain data, and the only source of fleet state for the page and the terminal view.

use std::collections::BTreeMap;

use cairn_types::health::Severity;
use cairn_types::overrides::RunningOverride;
use cairn_types::signers::Authorship;
use cairn_types::traffic::Traffic;
use cairn_types::versions::Version;
use serde::Serialize;

/// The displayed state of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct View {
    /// Name of the polled agent.
    pub agent: String,
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The selectable channels.
    pub channels: Vec<String>,
    /// Time of the poll, in Unix milliseconds.
    pub now_ms: u64,
    #[serde(rename = "verdict")]
    pub headline: Headline,
    /// The desired version.
    pub version: Option<String>,
    /// The newest generation, 0 before the first.
    pub generation: u64,
    /// Whether the channel rejects new versions.
    pub frozen: bool,
    /// Whether the coordinator can accept changes.
    #[serde(rename = "decides")]
    pub coordinator_up: bool,
    /// The target of `cairn rollback`.
    pub before: Option<String>,
    /// The running staged rollout.
    pub release: Option<Release>,
    pub fleet: Fleet,
    #[serde(rename = "spread")]
    pub propagation: Option<Propagation>,
    /// Most severe first.
    #[serde(rename = "troubles")]
    pub problems: Vec<Problem>,
    /// The findings that do not affect the headline.
    pub warnings: Vec<Problem>,
    #[serde(rename = "off")]
    pub kill_switches: Vec<KillSwitch>,
    /// Rules and fragments that can be disabled.
    pub rules: Vec<String>,
    /// Parameters whose overrides can be disabled.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<String>,
    /// The scheduled overrides that are in effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<RunningOverride>,
    /// On a channel that requires a second person, the versions published after the live one, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaiting_approval: Vec<Version>,
    /// Newest generation first.
    pub history: Vec<Change>,
    /// `None` if the agent is slow. `cairn history --timeline` has its JSON.
    #[serde(skip)]
    pub timeline: Option<cairn_types::timeline::Timeline>,
    /// Changes observed while polling, newest first.
    #[serde(rename = "news")]
    pub activity: Vec<Activity>,
    pub events: Events,
    /// Evaluations, fired rules and drops that games reported in this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
}

/// Statistics of the cluster events that the agent delivers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Events {
    /// Total since the agent started.
    pub count: u64,
    /// Recent events per second.
    pub rate: u64,
}

/// The channel's overall health and the recommended action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Headline {
    #[serde(rename = "mood")]
    pub health: Health,
    /// One-sentence summary.
    pub sentence: String,
    #[serde(rename = "todo")]
    pub advice: String,
    #[serde(rename = "also")]
    pub notes: Vec<String>,
}

/// Overall health, in order of increasing severity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    #[default]
    #[serde(rename = "well")]
    Healthy,
    /// A change is in progress and needs no intervention.
    #[serde(rename = "moving")]
    Progressing,
    #[serde(rename = "look")]
    Warning,
    #[serde(rename = "act")]
    Critical,
}

/// A running staged rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Release {
    /// The canary version.
    pub version: String,
    /// The baseline version.
    pub from: String,
    /// The node selector of each step.
    pub steps: Vec<String>,
    /// The current step, 1-based.
    pub step: usize,
    #[serde(rename = "tried")]
    pub canaries: usize,
    /// Time for which a step must stay healthy.
    pub bake_ms: u64,
    /// Observed healthy time of the current step.
    #[serde(rename = "held_ms")]
    pub healthy_ms: Option<u64>,
    pub paused: bool,
    /// Whether the number of failing nodes exceeds the limit.
    pub fails: bool,
    /// The reason that the step is waiting or failing.
    pub detail: String,
    /// Descriptions of the health gates.
    pub gates: Vec<String>,
    /// The programs that use the request scope.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<cairn_types::requests::ServiceStats>,
    /// Whether a leader can advance and roll back the rollout.
    #[serde(rename = "moves_itself")]
    pub automatic: bool,
}

/// The nodes of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Fleet {
    /// Number of nodes, excluding gracefully stopped nodes.
    pub nodes: usize,
    /// Number of nodes that serve their desired version.
    pub settled: usize,
    #[serde(rename = "coming")]
    pub updating: usize,
    /// Served versions: the desired version first, then by node count. Those beyond the sixth share
    /// the entry `other versions`.
    pub versions: Vec<String>,
    /// Sorted by name.
    pub zones: Vec<Zone>,
}

/// Node counts of one zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Zone {
    /// Empty for nodes without a zone.
    pub name: String,
    pub nodes: usize,
    /// Node count for each entry of [`Fleet::versions`].
    pub serving: Vec<usize>,
    /// Number of nodes that are down or serve no version.
    #[serde(rename = "silent")]
    pub inactive: usize,
    #[serde(rename = "unwell")]
    pub unhealthy: usize,
    /// Time until all nodes of the zone had the newest generation.
    pub reached_ms: Option<u64>,
    /// The individual nodes; empty in large fleets.
    pub named: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Node {
    pub name: String,
    #[serde(rename = "stage")]
    pub state: NodeState,
    /// The active version.
    pub version: Option<String>,
}

/// A node's state, in order of increasing severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    #[serde(rename = "serves")]
    UpToDate,
    /// The staged rollout has not reached the node yet.
    #[serde(rename = "outside")]
    Baseline,
    #[serde(rename = "coming")]
    Updating,
    /// A busy server has postponed its reload.
    Pending,
    #[serde(rename = "unwell")]
    Unhealthy,
    /// The node fails a rollout gate.
    #[serde(rename = "fails")]
    Failing,
    Down,
}

/// Propagation times of a generation. They are measured by polling, so each is an upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Propagation {
    pub generation: u64,
    /// Number of nodes that have activated the generation.
    pub reached: usize,
    /// Number of targeted nodes.
    pub nodes: usize,
    /// Time to reach 50% of the nodes.
    pub half_ms: Option<u64>,
    /// Time to reach 99% of the nodes.
    pub most_ms: Option<u64>,
    /// Time to reach all nodes.
    pub all_ms: Option<u64>,
    /// Histogram of arrival times per zone.
    pub arrivals: BTreeMap<String, Arrivals>,
}

/// Upper bounds of the arrival time buckets.
pub const BUCKETS_MS: [u64; 5] = [500, 1_500, 3_000, 10_000, 30_000];

/// Node count per bucket of [`BUCKETS_MS`], plus an overflow bucket.
pub type Arrivals = [usize; BUCKETS_MS.len() + 1];

/// The findings that have one code and channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub code: String,
    pub severity: Severity,
    #[serde(rename = "what")]
    pub summary: String,
    /// The affected nodes, possibly truncated.
    #[serde(rename = "who")]
    pub affected: Vec<AffectedNode>,
    /// Total number of affected nodes; 0 if the problem is not about specific nodes.
    pub count: usize,
    /// Time at which the problem was first observed; 0 if it is unknown.
    pub since_ms: u64,
    #[serde(rename = "todo")]
    pub remedy: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct AffectedNode {
    pub name: String,
    pub detail: String,
}

/// A disabled rule or fragment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KillSwitch {
    pub rule: String,
    pub actor: String,
    pub reason: String,
    pub at: Timestamp,
    /// Expiry time.
    pub until: Option<Timestamp>,
    /// Number of nodes that have applied the kill switch.
    pub confirmed: usize,
    pub nodes: usize,
    /// Some of the nodes that have not applied the kill switch yet.
    pub behind: Vec<String>,
}

/// One generation in the channel's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Change {
    pub generation: u64,
    pub version: String,
    /// The previous version, if it differs.
    pub before: Option<String>,
    /// The step, in a staged rollout.
    pub step: Option<String>,
    #[serde(flatten)]
    pub authorship: Authorship,
    /// The verified key, as [`cairn_types::channels::Step::signed_by`] names it.
    pub signed_by: Option<String>,
    /// The user who requested the change: free text that the signer chose.
    pub actor: String,
    /// The program that wrote the directive.
    pub writer: String,
    pub reason: String,
    pub at: Timestamp,
    /// Whether the change bypassed an unavailable coordinator.
    pub break_glass: bool,
    /// Whether the channel was frozen in this generation.
    pub frozen: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Activity {
    pub at: Timestamp,
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Timestamp {
    /// Unix milliseconds.
    pub ms: u64,
    /// RFC 3339, in UTC.
    pub utc: String,
}

impl Health {
    /// Returns a symbol that is readable without color.
    #[must_use]
    pub fn symbol(self) -> &'static str {
        match self {
            Health::Healthy => "✓",
            Health::Progressing => "↻",
            Health::Warning => "!",
            Health::Critical => "✗",
        }
    }
}

impl NodeState {
    /// Returns the phrase that follows a node's name.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            NodeState::UpToDate => "is up to date",
            NodeState::Baseline => "is waiting for its step",
            NodeState::Updating => "is updating",
            NodeState::Pending => "is pending",
            NodeState::Unhealthy => "is unhealthy",
            NodeState::Failing => "is failing",
            NodeState::Down => "is down",
        }
    }

    /// Returns a symbol that is readable without color.
    #[must_use]
    pub fn symbol(self) -> &'static str {
        match self {
            NodeState::UpToDate => "✓",
            NodeState::Baseline => "·",
            NodeState::Updating => "↻",
            NodeState::Pending => "…",
            NodeState::Unhealthy => "!",
            NodeState::Failing => "✗",
            NodeState::Down => "▾",
        }
    }
}

/// Formats a duration in the largest useful unit.
#[must_use]
pub fn format_duration(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..10_000 => format!("{:.1} s", ms as f64 / 1_000.0),
        10_000..120_000 => format!("{} s", ms / 1_000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        7_200_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} days", ms / 86_400_000),
    }
}

/// Formats an age coarsely, so that the text does not change on every poll.
#[must_use]
pub fn ago(ms: u64) -> String {
    match ms {
        0..60_000 => "just now".to_owned(),
        60_000..7_200_000 => format!("{} min ago", ms / 60_000),
        _ => format!("{} ago", format_duration(ms)),
    }
}

/// Formats a number with thousands separators.
#[must_use]
pub fn grouped(number: impl std::fmt::Display) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

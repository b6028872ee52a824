//! The parts of a report that only a controller, the leader or a sidecar writes.

use std::collections::BTreeMap;

use cairn_games::{LastRun, Verdict};
use cairn_types::durability::{ContentUsage, SkippedRecord};
use serde::{Deserialize, Serialize};

use super::settings::{Disagreements, Fingerprints};
use crate::archive::digests::StateDigests;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ControllerReport {
    /// The API's URL.
    pub(crate) api: Option<String>,
    /// The error with which the coordinator rejects this node's writes.
    pub(crate) read_only: Option<String>,
    /// The node's view of the coordinator's state, while its watch is connected.
    pub(crate) stored: Option<StorageReport>,
    /// The coordinator is embedded. A fleet has one such controller.
    pub(crate) is_embedded: bool,
    /// The controller is waiting for the members of its census.
    pub(crate) misses_members: bool,
    /// Nodes must gossip their [details](super::details) too.
    pub(crate) needs_whole_reports: bool,
    pub(crate) pod_loops: Vec<PodLoop>,
    /// The verdict of the fleet's runs on each channel's version.
    pub(crate) verdicts: BTreeMap<String, Verdict>,
    pub(crate) fingerprints: Option<Fingerprints>,
    pub(crate) disagreements: Disagreements,
    /// Whether every member can send its statuses through this controller.
    pub(crate) may_aggregate: bool,
    /// The addresses of lost hosts at which this controller can dial a live one.
    pub(crate) dialable: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderReport {
    pub(crate) challenges: Vec<Challenge>,
    pub(crate) gate_holds: Vec<GateHold>,
    pub(crate) traffic: Vec<StepTraffic>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SidecarReport {
    /// Set while the sidecar is stopping.
    pub(crate) last_runs: Vec<LastRun>,
    /// Whether it has been without any other member, well after its start.
    pub(crate) was_cut_off: bool,
}

/// A watcher's view of the coordinator's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StorageReport {
    pub(crate) digests: StateDigests,
    pub(crate) content: Option<ContentUsage>,
    pub(crate) skipped: Vec<SkippedRecord>,
    pub(crate) error: Option<String>,
}

/// A crash loop that spans pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PodLoop {
    pub(crate) channel: String,
    /// The last server that ended early.
    pub(crate) server: String,
}

/// The nonce that a channel's canaries must confirm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Challenge {
    pub(crate) channel: String,
    pub(crate) nonce: u64,
}

/// A metric gate that holds a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GateHold {
    pub(crate) channel: String,
    pub(crate) generation: u64,
    pub(crate) reason: String,
}

/// The evaluations of a step that needs a minimum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepTraffic {
    pub(crate) channel: String,
    pub(crate) generation: u64,
    pub(crate) evaluations: u64,
}

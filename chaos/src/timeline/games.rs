//! The effects of versions on games.

use cairn_gossip::{BundleRef, Time};
use cairn_merkle::Digest;

/// A period in which a game or an agent was down or hung because of a version.
#[derive(Clone, Debug)]
pub struct Outage {
    /// The process and its fault, for messages.
    pub description: String,
    /// The version that caused it.
    pub digest: Digest,
    /// Its start.
    pub from: Time,
    /// Its end, unless it lasts for as long as the version is served.
    pub until: Option<Time>,
}

/// The state of a rollout at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its last step passed.
    Completed,
    /// The leader rolled it back.
    RolledBack,
    /// It is still running.
    Held,
}

/// A rollout without operator intervention, of a version whose effect on games is known.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The end of the run.
    pub at: Time,
    /// The version.
    pub version: BundleRef,
    /// The correct endings.
    pub allowed: &'static [Ending],
    /// The actual ending.
    pub ending: Ending,
    /// The scenario and the control plane's explanation, for messages.
    pub description: String,
}

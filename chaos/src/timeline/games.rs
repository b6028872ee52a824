//! The effects of versions on games.

use cairn_gossip::{BundleRef, Time};
use cairn_merkle::Digest;

/// A period in which a game or an agent was down or hung because of a version, or no canary ran the version.
#[derive(Clone, Debug)]
pub struct Outage {
    /// The process and its fault, for messages.
    pub description: String,
    /// The version that caused the outage.
    pub digest: Digest,
    pub from: Time,
    /// `None` if the outage lasts for as long as the version is served.
    pub until: Option<Time>,
}

/// The state of a rollout at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The last step passed.
    Completed,
    RolledBack,
    /// The rollout is still running.
    Held,
}

/// The result of an unattended rollout of a version whose effect on games is known.
#[derive(Clone, Debug)]
pub struct RolloutResult {
    /// The end of the run.
    pub at: Time,
    pub version: BundleRef,
    pub allowed: &'static [Ending],
    pub ending: Ending,
    /// The scenario and the control plane's explanation, for messages.
    pub description: String,
}

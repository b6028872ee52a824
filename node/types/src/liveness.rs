//! The liveness of one channel's games on one node, as their SDKs or a health probe show it.

use std::time::Duration;

/// A snapshot. Games that report neither progress nor exits, such as those with a 0.5 SDK, are not in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Liveness {
    /// The game processes that are connected, including idle ones. A health probe counts as one.
    pub running: u32,
    /// The longest time since any non-idle game made progress.
    pub quiet_for: Duration,
    /// The processes that have ended without an orderly exit since the agent started. A probe that
    /// reaches its failure threshold counts as one.
    pub unclean_exits: u64,
    /// Number of probe failures that directly followed a success, outside the start-up grace.
    pub stalls: u64,
    /// A probe is in its start-up grace, and has not succeeded yet.
    pub is_starting: bool,
    /// The last error of a probe that is at its failure threshold.
    pub probe_error: Option<String>,
    /// The reason that a game gave when it signaled a failure of the live version.
    pub signal: Option<String>,
    /// Set if games with an SDK are connected, and none of them has loaded the live version.
    pub lag: Option<Lag>,
    /// The sorted names of the versions, other than the live one, that games have pinned.
    pub pinned: Vec<String>,
}

/// The state of games that have not loaded the live version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// All games are declared idle, and load the version when they wake.
    Idle,
    /// Some games run another version.
    Active,
    /// All the games' work is on pins of other versions.
    Pinned,
}

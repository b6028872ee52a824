//! The state of an in-process SDK, compared with that of its agent.

use std::time::Duration;

/// A connected reader that reports what it has loaded.
#[derive(Clone, Debug, Default)]
pub struct ReaderState {
    pub program: String,
    /// The time since the agent last wrote the channel's version or kill switches.
    pub since_change: Duration,
    pub lacks_version: bool,
    pub lacks_kills: bool,
    /// The version that its game still uses instead of the live one, unless it is idle or has pins.
    pub held_version: Option<String>,
    /// The time since its process last made progress; zero if that is idle, or reports no progress.
    pub quiet_for: Duration,
    /// Whether it has only streams open, so that nothing makes its game take the version that it has loaded.
    pub is_stalled: bool,
    /// The reason why its last attempt to load them failed.
    pub fault: Option<String>,
    /// A parameter whose override for this host it misses, because it gave no zone or shard.
    pub missed_override: Option<String>,
}

/// The ways in which a channel's games reach their agent, other than the evaluation socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connections {
    /// An in-process SDK is connected through the state directory.
    pub in_state: bool,
    /// One is connected through the `--games` directory.
    pub in_shared: bool,
    /// A game has used the rules over HTTP in the last minute.
    pub has_requests: bool,
}

//! The liveness of one channel's servers on one node, as their SDKs or a health probe show it.

use std::time::Duration;

use cairn_merkle::Digest;

/// A snapshot. Games that report neither progress nor exits, such as those with a 0.5 SDK, are not in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Liveness {
    /// The processes that have ended recently, oldest first, and then the current servers.
    pub servers: Vec<Server>,
    /// The reason that a game gave when it signaled a failure of the live version.
    pub signal: Option<String>,
    /// The error of a failing probe whose server has postponed its reload, and so is not among `servers`.
    pub busy_error: Option<String>,
    /// Set if games with an SDK are connected, and none of them has loaded the live version.
    pub lag: Option<Lag>,
    /// The sorted names of the versions, other than the live one, that games have pinned.
    pub pinned: Vec<String>,
}

/// One run of a game process, or of a server with a health probe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// Each run has its own id. Those of probed servers are unique only together with the name.
    pub id: u64,
    /// The name of the executable or of the instance.
    pub name: String,
    pub is_probed: bool,
    pub state: ServerState,
    /// Whether the process's exit status decided `state`, and not an explicit close or a lost connection.
    pub has_exit_status: bool,
    /// The version that the game last reported; `None` if the agent evaluates for it.
    pub loaded: Option<Digest>,
    /// The versions that it has pinned.
    pub pinned: Vec<Digest>,
    /// The time from its first evaluation to its last.
    pub evaluated_for: Duration,
    /// The length of the run so far. That of a probed server ends at its last success.
    pub age: Duration,
    /// The time since the last progress, up to the end of the run; zero while a game is declared idle.
    pub quiet_for: Duration,
    /// The last error of a probe that keeps failing.
    pub error: Option<String>,
    /// Whether the probe has failed for long enough to fail a canary.
    pub has_failed: bool,
    /// Whether only one failed probe separates this run from the last, which may therefore not have ended.
    pub follows_blip: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServerState {
    /// A probe has not succeeded on the live version yet.
    Starting,
    #[default]
    Up,
    /// A probe fails, below a threshold that the operator has set.
    Stalled,
    /// The process lives on without its SDK. Its exit status may still make the run `Closed` or `Ended`.
    Released,
    /// The run has closed its SDK, or has exited with 0.
    Closed,
    /// The run has ended in any other way.
    Ended,
}

impl Server {
    #[must_use]
    pub fn is_running(&self) -> bool {
        !matches!(self.state, ServerState::Released | ServerState::Closed | ServerState::Ended)
    }

    /// Returns whether the process has exited with 0, without an orderly exit.
    #[must_use]
    pub fn is_unclosed(&self) -> bool {
        self.state == ServerState::Closed && self.has_exit_status
    }

    /// Returns the length of the run up to its last progress.
    #[must_use]
    pub fn worked_for(&self) -> Duration {
        if self.is_probed { self.age } else { self.age.saturating_sub(self.quiet_for) }
    }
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

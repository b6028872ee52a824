//! The decisions of operators' commands: which change to write, and when it has succeeded.
//!
//! They work on the bodies of the agent's API, so the command line, the bridge and the simulation share them.
//!
//! A node outside a step activates the baseline at the new generation, so success is determined by digest,
//! not by generation, over every live node of the channel.

pub mod breaking;
mod change;
mod channels;
#[doc(hidden)]
pub mod fixture;
pub mod gates;
pub mod guard;
pub mod kill;
pub mod line;
pub mod lockout;
pub mod missed_games;
mod outcome;
pub mod pending;
pub mod plan;
pub mod preview;
pub mod quarantine;
mod release;
mod rollback;
pub mod uses;

pub use change::{Author, BRIDGE, Change, DELETE, KEEP_VERSION, ROLLBACK, ROLLOUT, WITHDRAWN};
pub use channels::{check_default_channel, fleet_channels, is_blank};
pub use outcome::{Goal, NodeProgress, State, Tally, absent_at_timeout, unreached};
pub use release::{Planner, Release, delete, freeze, pause, promote, rollback};
pub use rollback::{
    Caller, RollbackRequest, abort, already_rolled_back, needs_override, previous,
    reverted_without_quarantine, rollback_target, unsynchronized,
};

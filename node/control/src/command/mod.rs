//! The decisions of operators' commands: which change to write, and when it has succeeded.
//!
//! They work on the bodies of the agent's API, so the command line, the bridge and the simulation share them.
//!
//! A node outside a step activates the baseline at the new generation, so success is determined by digest,
//! not by generation, over every live node of the channel.

pub mod breaking;
mod change;
pub mod gates;
pub mod kill;
mod outcome;
pub mod plan;
pub mod preview;
mod release;

pub use change::{Author, BRIDGE, Change, DELETE, ROLLBACK, ROLLOUT};
pub use outcome::{Goal, NodeProgress, State, Tally};
pub use release::{Strategy, abort, delete, freeze, pause, previous, promote, release, rollback};

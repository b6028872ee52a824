//! Fault scenarios on real processes, in a fleet of private hosts, checked like the simulation.
//!
//! The `cairn-chaos` binary runs the scenarios; `docs/chaos.md` describes their format.

mod commands;
pub mod fleet;
mod loss;
pub mod outcome;
pub mod report;
mod roaming;
mod roles;
pub mod rollout;
pub mod run;
pub mod scenario;

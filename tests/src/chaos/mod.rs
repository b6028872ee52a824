//! Fault scenarios on real processes, in a fleet of private hosts, checked like the simulation.
//!
//! `cairn-chaos` runs them; `docs/chaos.md` says how to write one.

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

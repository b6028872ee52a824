//! Scenarios on real processes: faults in a fleet of hosts of its own, judged as the simulation is.
//!
//! `cairn-chaos` runs them; `docs/chaos.md` says how to write one.

mod commands;
pub mod fleet;
pub mod outcome;
pub mod report;
mod roles;
pub mod rollout;
pub mod run;
pub mod scenario;

//! Fault scenarios on real processes, in a fleet of private hosts. Events are checked like the simulation's,
//! and what Cairn says is compared with what the games do.
//!
//! The `cairn-chaos` binary runs the scenarios and draws new ones; `docs/chaos.md` describes their format.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "real processes run on the real clock"
)]

pub mod benchmark;
pub mod checks;
pub mod cli;
pub mod deployment;
mod disk;
pub mod explore;
mod fault;
mod fleet;
pub mod game;
mod host;
mod load;
mod loss;
mod monitor;
mod network;
mod operator;
pub mod outcome;
mod past;
mod record;
pub mod report;
mod roaming;
mod roles;
pub mod rollout;
pub mod run;
pub mod scenario;
mod steps;
mod suite;
mod testbed;
mod unit;
pub mod violation;

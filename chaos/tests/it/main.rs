//! The integration tests, in one binary to save link time.
//!
//! `cargo test` runs a few seeds without optimisation. `cargo xtask verify` runs the ignored sweeps
//! with the `sim` profile.

mod control;
mod defects;
mod dial_out;
mod elastic;
mod invariants;
mod matches;
mod month;
mod node_hours;
mod overload;
mod same_trace;
mod scoreboard;
mod scripts;
mod seeds;
mod silence;
mod spread;

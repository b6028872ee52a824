//! The integration tests, in one binary because each additional binary links all dependencies
//! again.
//!
//! `cargo test` runs a few seeds without optimisation. `cargo xtask verify` runs the ignored sweeps
//! with the `sim` profile.

mod control;
mod elastic;
mod invariants;
mod month;
mod planted;
mod same_trace;
mod seeds;
mod simulated;
mod spread;

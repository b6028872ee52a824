//! The integration tests, in one binary because each additional binary links all dependencies
//! again.

mod control;
mod elastic;
mod invariants;
mod month;
mod planted;
mod same_trace;
mod seeds;
mod simulated;
mod spread;

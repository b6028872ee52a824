//! The integration tests: one binary, because every further one is linked with all it depends on.

mod control;
mod invariants;
mod month;
mod planted;
mod same_trace;
mod seeds;
mod simulated;
mod spread;

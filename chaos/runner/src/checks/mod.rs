//! The checks of a run with games. Each is a pure function of its record, and takes the truth from the games
//! and the injected faults alone.

pub mod canary;
pub(super) mod findings;
pub(super) mod success;
#[cfg(test)]
mod tests;

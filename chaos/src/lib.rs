//! Seeded simulation of the agent cores, and the history checker.
//!
//! - [`history`] records externally observable events; [`invariant`] checks them, one property per file. Both
//!   serve the simulation and real-process tests.
//! - [`timeline`] is the ground truth of a control-plane run, for the invariants C1 to C10.
//! - [`sim`] runs the production cores (sans-I/O state machines) in virtual time under seeded faults.
//!
//! This crate is internal to Cairn: its API can change in any release.

pub mod history;
pub mod invariant;
pub mod sim;
pub mod timeline;

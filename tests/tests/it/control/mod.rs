//! The control plane on real processes: rollouts, rollbacks, kill switches and keys.
//!
//! These tests use only the CLI, the HTTP API and the agents' logs.

mod approval;
mod blockers;
mod bridge_keys;
mod canaries;
mod channels;
pub(crate) mod fixture;
mod kills;
mod metric_gates;
mod progress;
mod reporting;
mod revocation;
mod rollback;
mod rule_sets;
mod scoped_keys;
mod steps;
mod success;

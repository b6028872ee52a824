//! Staged rollouts.
//!
//! A step passes on evidence: its canaries and their games were healthy for the bake time, and confirm that afterwards.
//! Every node tracks each rollout from the reports, so a new leader continues with the bake time that it has observed.
//!
//! Each module imports only those above it:
//!
//! | module | role |
//! |---|---|
//! | `facts` | what has happened: each node's stage and failure, the servers, the clock |
//! | `own_requests` | this node's requests on both versions |
//! | `participation` | this node's own report, from which all nodes take their facts |
//! | `replacement` | which nodes replace canaries that have left |
//! | `verdict` | pass, hold, withdraw or quarantine, and the rule that the most severe counts |
//! | `gates` | one file for each question about the facts. They change nothing |
//! | `freeze` | whether every member accepts a rollback of a frozen channel |
//! | `state` | one observation: it updates the facts, and then asks the gates |
//! | `tracker` | the progress of every rollout, from its one verdict |
//! | `leader` | the directive that carries out that verdict |
//!
//! The leader stores failures and totals with the coordinator. Nodes also relay the failures that they
//! observed, for failures that occur while there is no leader.

mod facts;
mod freeze;
mod gates;
mod leader;
mod own_requests;
mod participation;
mod replacement;
mod state;
#[cfg(test)]
mod timelines;
mod tracker;
mod verdict;

use cairn_gossip::Directive;
use cairn_merkle::Digest;

pub use self::facts::clock::PROGRESS_DEADLINE;
pub use self::facts::evidence::Evidence;
pub use self::facts::measurements::{MetricGate, Query, Reading};
pub(crate) use self::facts::view::View;
pub(crate) use self::leader::Leader;
pub use self::leader::{Action, Agenda, Decision};
pub(crate) use self::participation::{GateContext, Gatekeeper};
pub(crate) use self::tracker::Rollouts;

/// Identifies a rollout across its steps, pauses and promotions: target, baseline and salt.
type Identity = (Digest, Digest, u64);

pub(crate) fn identity(directive: &Directive) -> Option<Identity> {
    let rollout = directive.rollout.as_ref()?;
    Some((directive.target.digest, rollout.baseline.digest, rollout.salt))
}

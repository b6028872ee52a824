//! Staged rollouts.
//!
//! A step passes on evidence: its canaries and their games were healthy for the bake time, and confirm that afterwards.
//! Every node tracks each rollout from the reports, so a new leader continues with the bake time that it has observed.
//!
//! An observation first updates the facts: `roster` has one record for each node, and `state` adds the clock and the
//! confirmations. The `gates` then judge those facts, and change nothing. `tracker` derives the progress and the
//! leader's action from that one verdict.
//!
//! The leader stores failures and totals with the coordinator. Nodes also relay the failures that they
//! observed, for leaders of release 0.5 and for failures that occur while there is no leader.

mod assessment;
mod clock;
mod confirmation;
mod edits;
mod evidence;
mod full_match;
mod game_gates;
mod gates;
mod leader;
mod loss;
mod metric_gates;
mod participation;
mod replacement;
mod restarts;
mod roster;
mod silence;
mod state;
#[cfg(test)]
mod timelines;
mod tracker;
mod verdict;
mod view;

use cairn_gossip::Directive;
use cairn_merkle::Digest;

pub use self::clock::PROGRESS_DEADLINE;
pub use self::evidence::Evidence;
pub(crate) use self::leader::Leader;
pub use self::leader::{Action, Agenda, Decision};
pub use self::metric_gates::{MetricGate, Query, Reading};
pub(crate) use self::participation::{GateContext, Gatekeeper};
pub(crate) use self::tracker::Rollouts;
pub(crate) use self::view::View;

/// Identifies a rollout across its steps, pauses and promotions: target, baseline and salt.
type Identity = (Digest, Digest, u64);

pub(crate) fn identity(directive: &Directive) -> Option<Identity> {
    let rollout = directive.rollout.as_ref()?;
    Some((directive.target.digest, rollout.baseline.digest, rollout.salt))
}

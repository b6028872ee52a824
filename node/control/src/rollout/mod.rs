//! Staged rollouts.
//!
//! Each canary checks its own gates and reports the result. Every node tracks each rollout from these
//! reports, so a new leader continues with the bake time and the failures that it has observed itself.
//!
//! Watchers of the coordinator repeat the failures that they observed, for a leader that started later. If all of them
//! have restarted, the other nodes do.

mod assessment;
mod clock;
mod leader;
mod participation;
mod restarts;
mod tracker;

use cairn_gossip::Directive;
use cairn_merkle::Digest;

pub use self::clock::PROGRESS_DEADLINE;
pub(crate) use self::leader::Leader;
pub use self::leader::{Action, Decision};
pub(crate) use self::participation::Gatekeeper;
pub(crate) use self::tracker::Rollouts;

/// Identifies a rollout across its steps, pauses and promotions: target, baseline and salt.
type Identity = (Digest, Digest, u64);

fn identity(directive: &Directive) -> Option<Identity> {
    let rollout = directive.rollout.as_ref()?;
    Some((directive.target.digest, rollout.from.digest, rollout.salt))
}

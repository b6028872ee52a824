//! The gate `gate.crashed` and the finding `crash_rate`.
//!
//! **Asks:** does the version crash or hang a larger share of a program's runs than its baseline does?
//!
//! **Reads:** every node's [`Runs`](crate::Runs), also those of pods that are gone. The baseline is the rollout's, or
//! else the last good version.
//!
//! **Holds** a step:
//!
//! - while the canaries' share of a [symptom](crate::facts::runs::Symptom) is above normal, until later runs decide.
//!   This needs ten runs on the baseline, mostly clean. At its deadline, the step passes if one deploy explains the
//!   crashes, and a few later runs speak for the version. A hang counts when its run ends, and only against
//!   a baseline whose agents count hangs too;
//! - after crashes that the baseline is too small to judge, until a run ends cleanly or for a bake time. After a
//!   crashed match or repeated crashes, a replacement must evaluate rules for that time;
//! - after an early exit with 0, until a run has lasted as long as usual.
//!
//! **Fails** the canaries with the highest shares, once later runs confirm the harm and ten have ended on the baseline.
//! If the step is rolled back for another reason, a clear [excess](watch::Verdict::excess) of crashes quarantines the
//! version.
//!
//! The tests are [`crash_share`](crate::statistics::crash_share) and [`crash_streak`](crate::statistics::crash_streak).
//!
//! | module | has |
//! |---|---|
//! | [`ledger`] | the sums over all nodes, and the choice of the last good version |
//! | [`program`] | the decisions for one program |
//! | [`streak`] | its crashes in a row |
//! | [`watch`] | the verdict over all programs |
//! | [`alarm`] | the finding, once it is raised |

pub(crate) mod alarm;
pub(crate) mod ledger;
mod program;
mod streak;
#[cfg(test)]
mod tests;
pub(crate) mod watch;

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::NodeId;
use cairn_merkle::Digest;

/// The versions to compare.
pub struct Subject<'a> {
    pub version: Digest,
    /// The rollout's baseline, or else the [last good version](ledger::Ledger::last_good).
    pub baseline: Option<Digest>,
    /// The index and the bake time of a rollout's step.
    pub step: Option<(u8, Duration)>,
    /// The canaries that have failed already, and so count only against `--max-failing`.
    pub failed: &'a BTreeSet<NodeId>,
}

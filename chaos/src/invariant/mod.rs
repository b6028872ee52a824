//! One invariant per file. Each is a pure function of a [`History`], so the simulation and
//! real-process tests are checked identically. The three that check other structures (Merkle diff,
//! repeated traces, clocks) note this in their headers.
//!
//! The control-plane invariants (`c*`) are pure functions of a [`Timeline`].

pub mod c10_rollback_direction;
pub mod c1_honest_success;
pub mod c2_rollback_works;
pub mod c3_rollouts_end;
pub mod c4_gates;
pub mod c5_decisions_durable;
pub mod c6_content_exists;
pub mod c7_fleet_isolation;
pub mod c8_blocked_visible;
pub mod c9_games_healthy;
pub mod i10_convergence;
pub mod i11_kills;
pub mod i12_vectors;
pub mod i13_memory;
pub mod i14_clocks;
pub mod i15_retries;
pub mod i16_no_crash;
pub mod i17_merkle_diff;
pub mod i18_same_trace;
pub mod i19_no_silent_stall;
pub mod i1_no_duplicate;
pub mod i2_no_loss;
pub mod i3_causal;
pub mod i4_one_payload;
pub mod i5_retry_same_id;
pub mod i6_one_version;
pub mod i7_verified_only;
pub mod i8_last_good;
pub mod i9_generation;

use std::fmt;

use cairn_gossip::Time;

use crate::history::History;
use crate::timeline::Timeline;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's id: `I1` to `I19`, or `C1` to `C10`.
    pub invariant: &'static str,
    /// Time at which the violation occurred or was detected.
    pub at: Time,
    /// Description with the expected and the observed state.
    pub message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.at.as_millis();
        write!(
            f,
            "{} at {}.{:03} s: {}",
            self.invariant,
            millis / 1_000,
            millis % 1_000,
            self.message
        )
    }
}

/// Checks a history against every history-based invariant.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let mut found = Vec::new();
    i1_no_duplicate::check(history, &mut found);
    i2_no_loss::check(history, &mut found);
    i3_causal::check(history, &mut found);
    i4_one_payload::check(history, &mut found);
    i5_retry_same_id::check(history, &mut found);
    i6_one_version::check(history, &mut found);
    i7_verified_only::check(history, &mut found);
    i8_last_good::check(history, &mut found);
    i9_generation::check(history, &mut found);
    i10_convergence::check(history, &mut found);
    i11_kills::check(history, &mut found);
    i12_vectors::check(history, &mut found);
    i13_memory::check(history, &mut found);
    i15_retries::check(history, &mut found);
    i16_no_crash::check(history, &mut found);
    i19_no_silent_stall::check(history, &mut found);
    found
}

/// Checks a control-plane run against every control-plane invariant.
#[must_use]
pub fn check_control(timeline: &Timeline) -> Vec<Violation> {
    let mut found = Vec::new();
    c1_honest_success::check(timeline, &mut found);
    c2_rollback_works::check(timeline, &mut found);
    c3_rollouts_end::check(timeline, &mut found);
    c4_gates::check(timeline, &mut found);
    c5_decisions_durable::check(timeline, &mut found);
    c6_content_exists::check(timeline, &mut found);
    c7_fleet_isolation::check(timeline, &mut found);
    c8_blocked_visible::check(timeline, &mut found);
    c9_games_healthy::check(timeline, &mut found);
    c10_rollback_direction::check(timeline, &mut found);
    found
}

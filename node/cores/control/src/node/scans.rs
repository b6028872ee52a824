//! Limits how often an agent of a large fleet polls, and scans all reports, during a staged rollout.
//!
//! A scan costs O(members), so scanning on every poll of every node costs a fleet O(members²). An agent never
//! leads: it scans only to relay failures and to show progress, and a request for the progress scans anyway.

use std::time::Duration;

use cairn_gossip::Time;

use super::NodeRole;
use crate::timing::{IDLE_PERIOD, ROLLOUT_PERIOD, SCAN_PERIOD_PER_MEMBER};

/// Up to this many members, every poll scans, and none is postponed.
const SMALL_FLEET: usize = 64;

fn is_limited(role: NodeRole, members: usize) -> bool {
    role == NodeRole::Agent && members > SMALL_FLEET
}

/// Returns the time for which a node may skip scans.
pub(super) fn period(role: NodeRole, members: usize) -> Duration {
    match is_limited(role, members) {
        true => SCAN_PERIOD_PER_MEMBER * members as u32,
        false => Duration::ZERO,
    }
}

/// What decides a node's polling periods.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    pub(super) role: NodeRole,
    pub(super) members: usize,
    /// See [`cairn_gossip::Replica::overload`].
    pub(super) overload: u32,
}

impl Pace {
    /// Doubles a period for each point of the overload score. Polls are driven by time, so on a saturated machine
    /// they would otherwise starve the work that they wait for.
    pub(super) fn stretch(self, period: Duration) -> Duration {
        match is_limited(self.role, self.members) {
            true => period.saturating_mul(2u32.saturating_pow(self.overload)).min(IDLE_PERIOD),
            false => period,
        }
    }

    /// Returns the period during a rollout. No gate waits for a node on the baseline.
    pub(super) fn in_rollout(self, is_canary: bool) -> Duration {
        match !is_canary && is_limited(self.role, self.members) {
            true => IDLE_PERIOD,
            false => self.stretch(ROLLOUT_PERIOD),
        }
    }
}

/// The state that a scan saw.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scan {
    pub(super) at: Time,
    /// The wrapping sum of all channels' generations.
    pub(super) generations: u64,
    /// See [`crate::fleet::Fleet::failure_changes`].
    pub(super) failure_changes: u64,
}

impl Scan {
    /// Returns whether this scan must run. A new directive or a failure never waits for the period.
    pub(super) fn is_due(self, last: Scan, period: Duration) -> bool {
        self.at.since(last.at) >= period
            || (self.generations, self.failure_changes) != (last.generations, last.failure_changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_agents_of_large_fleets_postpone_polls_and_canaries_only_under_overload() {
        for (role, members, overload, canary_ms, baseline_ms) in [
            (NodeRole::Agent, 50, 3, 200, 200),
            (NodeRole::Controller, 500, 3, 200, 200),
            (NodeRole::Agent, 500, 0, 200, 1_000),
            (NodeRole::Agent, 500, 1, 400, 1_000),
            (NodeRole::Agent, 500, 7, 1_000, 1_000),
        ] {
            let pace = Pace { role, members, overload };
            let periods = [true, false].map(|is_canary| pace.in_rollout(is_canary).as_millis());
            assert_eq!(periods, [canary_ms, baseline_ms], "{pace:?}");
        }
    }

    #[test]
    fn only_agents_of_large_fleets_skip_scans_and_never_after_a_failure_or_directive() {
        let is_due =
            |scan: Scan, role, members| scan.is_due(Scan::default(), period(role, members));
        let soon = Scan { at: Time::from_millis(200), ..Scan::default() };
        assert!(!is_due(soon, NodeRole::Agent, 500));
        assert!(is_due(soon, NodeRole::Agent, 50) && is_due(soon, NodeRole::Controller, 500));
        let later = Scan { at: Time::from_millis(10_000), ..soon };
        for scan in [later, Scan { generations: 1, ..soon }, Scan { failure_changes: 1, ..soon }] {
            assert!(is_due(scan, NodeRole::Agent, 500), "{scan:?}");
        }
    }
}

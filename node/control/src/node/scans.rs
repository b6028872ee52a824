//! Limits how often an agent scans all reports during a staged rollout.
//!
//! A scan costs O(members), so scanning on every poll of every node costs a fleet O(members²). An agent never
//! leads: it scans only to relay failures and to show progress, and a request for the progress scans anyway.

use std::time::Duration;

use cairn_gossip::Time;

use super::NodeRole;
use crate::timing::SCAN_PERIOD_PER_MEMBER;

/// Up to this many members, every poll scans.
const SMALL_FLEET: usize = 64;

/// Returns the time for which a node may skip scans.
pub(super) fn period(role: NodeRole, members: usize) -> Duration {
    match role {
        NodeRole::Agent if members > SMALL_FLEET => SCAN_PERIOD_PER_MEMBER * members as u32,
        _ => Duration::ZERO,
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

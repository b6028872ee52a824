//! The sidecars that may have stopped gracefully while this node was suspended, with nobody to tell.
//!
//! They look as if they had crashed. That is no evidence against the version, so their step bakes again.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};

/// The gap between observations after which peers may have given up on this node.
const GAP_MIN: Duration = Duration::from_secs(5);
/// The time in which a resumed node, whose timeouts are stretched, declares its lost members down.
const DETECTION_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Suspension {
    observed_at: Option<Time>,
    resumed_at: Option<Time>,
    /// Only members that are listed as down.
    excused: BTreeSet<NodeId>,
}

impl Suspension {
    /// Begins an observation, which is due every `scan_period`.
    pub(super) fn observe(
        &mut self,
        is_down: impl Fn(&NodeId) -> bool,
        scan_period: Duration,
        now: Time,
    ) {
        if self.observed_at.replace(now).is_some_and(|at| now.since(at) >= GAP_MIN + scan_period) {
            self.resumed_at = Some(now);
        }
        self.excused.retain(is_down);
    }

    /// Records that a sidecar is down. Returns whether a suspension explains that.
    pub(super) fn excuse(&mut self, node: NodeId, now: Time) -> bool {
        self.resumed_at.is_some_and(|at| now.since(at) < DETECTION_MAX) && self.excused.insert(node)
    }

    pub(super) fn has_excused(&self, node: &NodeId) -> bool {
        self.excused.contains(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loss_soon_after_a_gap_is_excused() {
        for (resumed, lost, expected) in [(104, 110, false), (122, 152, true), (122, 182, false)] {
            let (mut suspension, node) = (Suspension::default(), NodeId([1; 16]));
            for second in [100].into_iter().chain(resumed..240) {
                let now = Time::from_millis(second * 1_000);
                suspension.observe(|_| true, Duration::ZERO, now);
                assert!(second != lost || suspension.excuse(node, now) == expected, "{lost}");
            }
            assert_eq!(suspension.has_excused(&node), expected, "{lost}");
        }
    }
}

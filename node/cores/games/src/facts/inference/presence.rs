//! The servers of one program that are gone from a node.
//!
//! A node cannot tell a scale-in from a crash by a signal. So it reports when it has lost each server, and the leader
//! compares that with the other nodes.

use serde::{Deserialize, Serialize};

/// The servers of one program on one node, as they concern the running rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    pub is_up: bool,
    /// Whether one has exited with an error status in this step, and is not back.
    pub has_failed: bool,
    /// Whether a version that was rolled back has left one gone.
    pub is_missed: bool,
    /// The number that vanished on the rollout's version, in earlier attempts.
    pub lost_earlier: u32,
    /// Whether all of those may have been matches.
    pub may_be_match: bool,
    /// The number that vanished on the baseline, during those attempts.
    pub lost_on_baseline: u32,
    /// Whether one has vanished on the baseline during this attempt, and was no match.
    pub has_new_baseline_loss: bool,
}

impl Presence {
    pub(super) fn add(&mut self, other: Presence) {
        if other.lost_earlier > 0 {
            self.may_be_match = other.may_be_match && (self.may_be_match || self.lost_earlier == 0);
        }
        self.is_up |= other.is_up;
        self.has_failed |= other.has_failed;
        self.is_missed |= other.is_missed;
        self.lost_earlier += other.lost_earlier;
        self.lost_on_baseline += other.lost_on_baseline;
        self.has_new_baseline_loss |= other.has_new_baseline_loss;
    }
}

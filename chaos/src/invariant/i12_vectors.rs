//! I12: version vectors and cursors do not grow with time, however often publishers start.

use super::Violation;
use crate::history::{History, Observation, Quantity};

/// Adds a violation for every node with more entries than its limit.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    for entry in history.entries() {
        if let Observation::Usage { node, resource: Quantity::Entries(label), amount, limit } =
            &entry.observation
            && amount > limit
        {
            found.push(Violation {
                invariant: "I12",
                at: entry.at,
                message: format!("node {node} has {amount} {label}, at most {limit} are alive"),
            });
        }
    }
}

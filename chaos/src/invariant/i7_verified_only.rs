//! I7: only a complete, verified and staged bundle becomes live.

use super::Violation;
use crate::history::{History, Observation};

/// Adds a violation for every activation of a bundle that was not intact on disk.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    for entry in history.entries() {
        if let Observation::Activated { node, channel, generation, target, intact: false } =
            &entry.observation
        {
            found.push(Violation {
                invariant: "I7",
                at: entry.at,
                message: format!(
                    "node {node} activated generation {generation} of {channel} although bundle {} was missing, corrupt or not stageable",
                    target.short()
                ),
            });
        }
    }
}

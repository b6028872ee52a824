//! I10: once faults end, every node has the same Merkle root, version vector and live version.

use super::Violation;
use crate::history::{History, Observation};

/// Adds a violation for every node whose final state differs from the first node's.
///
/// A history without final states is skipped, because its run did not wait for convergence.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let settled = history.final_states();
    let mut states = settled.values().filter_map(|entry| match &entry.observation {
        Observation::Settled { node, root, vector, live } => {
            Some((entry.at, node, root, vector, live))
        }
        _ => None,
    });
    let Some((_, first, first_root, first_vector, first_live)) = states.next() else {
        return;
    };
    for (at, node, root, vector, live) in states {
        let mut differs = |label: &str, actual: String, expected: String| {
            found.push(Violation {
                invariant: "I10",
                at,
                message: format!(
                    "{label} of node {node} is {actual}, of node {first} {expected}, long after faults ended"
                ),
            });
        };
        if root != first_root {
            differs("content root", root.short(), first_root.short());
        }
        if vector != first_vector {
            differs("vector", format!("{vector:?}"), format!("{first_vector:?}"));
        }
        if live != first_live {
            differs("live version", format!("{live:?}"), format!("{first_live:?}"));
        }
    }
}

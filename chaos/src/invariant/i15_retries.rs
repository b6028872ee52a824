//! I15: a retry writes nothing durable.

use super::Violation;
use crate::history::{History, Observation};

pub fn check(history: &History, found: &mut Vec<Violation>) {
    for entry in history.entries() {
        if let Observation::Retried { node, operation, writes } = &entry.observation
            && *writes > 0
        {
            found.push(Violation {
                invariant: "I15",
                at: entry.at,
                message: format!("retrying {operation} at node {node} caused {writes} writes"),
            });
        }
    }
}

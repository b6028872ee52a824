//! I15: a retry writes nothing durable.

use super::Violation;
use crate::history::{Happened, History};

/// Adds a violation for every retry that wrote.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    for entry in history.entries() {
        if let Happened::Retried { node, what, writes } = &entry.happened
            && *writes > 0
        {
            found.push(Violation {
                invariant: "I15",
                at: entry.at,
                message: format!("{what} tried again at node {node} caused {writes} writes"),
            });
        }
    }
}

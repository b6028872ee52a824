//! I13: a node's memory use stays within its limits under any flood.

use super::Violation;
use crate::history::{Happened, History, Quantity};

/// Adds a violation for every measurement above its limit.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    for entry in history.entries() {
        if let Happened::Kept { node, what: Quantity::Bytes(what), amount, limit } = &entry.happened
            && amount > limit
        {
            found.push(Violation {
                invariant: "I13",
                at: entry.at,
                message: format!("node {node} holds {amount} bytes of {what}, limit {limit}"),
            });
        }
    }
}

//! I13: a node's memory use stays within its limits under any flood.

use super::Violation;
use crate::history::{History, Observation, Quantity};

pub fn check(history: &History, found: &mut Vec<Violation>) {
    for entry in history.entries() {
        if let Observation::Usage { node, resource: Quantity::Bytes(label), amount, limit } =
            &entry.observation
            && amount > limit
        {
            found.push(Violation {
                invariant: "I13",
                at: entry.at,
                message: format!("node {node} holds {amount} bytes of {label}, limit {limit}"),
            });
        }
    }
}

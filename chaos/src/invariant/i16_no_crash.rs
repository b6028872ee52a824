//! I16: no input crashes a node. Each node rejects a bad bundle once, and a valid one never.

use std::collections::BTreeSet;

use cairn_merkle::Digest;

use super::Violation;
use crate::history::{Happened, History, NodeIndex};

/// Adds a violation for every node that broke, and for every rejection too many.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut rejected: BTreeSet<(NodeIndex, &str, u64, &Digest)> = BTreeSet::new();
    for entry in history.entries() {
        let mut violated = |message| {
            found.push(Violation { invariant: "I16", at: entry.at, message });
        };
        match &entry.happened {
            Happened::Broke { node, how } => violated(format!("node {node} broke: {how}")),
            // Who starts again finds out again.
            Happened::Crashed { node } => rejected.retain(|(of, ..)| of != node),
            Happened::Rejected { node, channel, generation, target, sound } => {
                let which = format!("bundle {} of generation {generation}", target.short());
                if *sound {
                    violated(format!("node {node} rejected {which} of {channel}, which is sound"));
                }
                if !rejected.insert((*node, channel, *generation, target)) {
                    violated(format!("node {node} rejected {which} of {channel} again"));
                }
            }
            _ => {}
        }
    }
}

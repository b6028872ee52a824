//! I16: no input crashes a node. Each node rejects a bad bundle once, and a valid one never.

use std::collections::BTreeSet;

use cairn_merkle::Digest;

use super::Violation;
use crate::history::{History, NodeIndex, Observation};

/// Adds a violation for every node failure, and every wrong or repeated rejection.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut rejected: BTreeSet<(NodeIndex, &str, u64, &Digest)> = BTreeSet::new();
    for entry in history.entries() {
        let mut violate = |message| {
            found.push(Violation { invariant: "I16", at: entry.at, message });
        };
        match &entry.observation {
            Observation::Failed { node, symptom } => {
                violate(format!("node {node} failed: {symptom}"))
            }
            // A restarted node may reject the same bundle again.
            Observation::Crashed { node } => rejected.retain(|(owner, ..)| owner != node),
            Observation::Rejected { node, channel, generation, target, is_valid } => {
                let bundle = format!("bundle {} of generation {generation}", target.short());
                if *is_valid {
                    violate(format!("node {node} rejected {bundle} of {channel}, which is valid"));
                }
                if !rejected.insert((*node, channel, *generation, target)) {
                    violate(format!("node {node} rejected {bundle} of {channel} again"));
                }
            }
            _ => {}
        }
    }
}

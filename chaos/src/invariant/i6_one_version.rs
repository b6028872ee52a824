//! I6: a game's single read sees one version, despite concurrent changes and faults.

use std::collections::BTreeSet;

use cairn_merkle::Digest;

use super::Violation;
use crate::history::{History, NodeIndex, Observation};

/// Adds a violation for every read that mixes versions, or returns a version that its node never activated.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut live: BTreeSet<(NodeIndex, &str, &Digest)> = BTreeSet::new();
    for entry in history.entries() {
        match &entry.observation {
            Observation::Activated { node, channel, target, .. } => {
                live.insert((*node, channel, target));
            }
            Observation::Read { node, channel, parts, .. } => {
                let is_mixed = parts.windows(2).any(|pair| pair[0] != pair[1]);
                let is_live = |part: &Digest| live.contains(&(*node, channel.as_str(), part));
                if is_mixed || !parts.iter().all(is_live) {
                    let seen: Vec<String> = parts.iter().map(Digest::short).collect();
                    found.push(Violation {
                        invariant: "I6",
                        at: entry.at,
                        message: format!(
                            "a game at node {node} read parts of {} on {channel}, instead of one activated version",
                            seen.join(" and ")
                        ),
                    });
                }
            }
            _ => {}
        }
    }
}

//! I8: once a version was live at a node, its games always have one.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;

use super::Violation;
use crate::history::{History, NodeIndex, Observation};

/// Maximum time for a node to rebuild its live version after a power failure.
const RECOVERY_MAX: Duration = Duration::from_secs(10);

/// Adds a violation for every node whose games had no version for `RECOVERY_MAX`.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    // Start of the current run of empty reads, by node and channel.
    let mut empty_since: BTreeMap<(NodeIndex, &str), Option<Time>> = BTreeMap::new();
    for entry in history.entries() {
        match &entry.observation {
            Observation::Activated { node, channel, .. } => {
                empty_since.insert((*node, channel), None);
            }
            Observation::Crashed { node } => {
                let channels = empty_since.iter_mut().filter(|((owner, _), _)| owner == node);
                channels.for_each(|(_, since)| *since = None);
            }
            Observation::Read { node, channel, parts, .. } => {
                let Some(since) = empty_since.get_mut(&(*node, channel.as_str())) else { continue };
                if !parts.is_empty() {
                    *since = None;
                    continue;
                }
                let started = *since.get_or_insert(entry.at);
                if entry.at.since(started) >= RECOVERY_MAX {
                    // Report only once.
                    empty_since.remove(&(*node, channel.as_str()));
                    found.push(Violation {
                        invariant: "I8",
                        at: entry.at,
                        message: format!(
                            "games at node {node} have had no version of {channel} for {} s, although one was live",
                            entry.at.since(started).as_secs()
                        ),
                    });
                }
            }
            _ => {}
        }
    }
}

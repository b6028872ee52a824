//! I4: an id identifies the same payload on every node, at all times.

use std::collections::BTreeMap;

use cairn_gossip::Dot;

use super::Violation;
use crate::history::{History, Observation};

pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut payloads: BTreeMap<Dot, u64> = BTreeMap::new();
    for entry in history.entries() {
        let (dot, payload) = match &entry.observation {
            Observation::Published { dot, payload, .. }
            | Observation::Delivered { dot, payload, .. } => (*dot, *payload),
            _ => continue,
        };
        let first = *payloads.entry(dot).or_insert(payload);
        if first != payload {
            found.push(Violation {
                invariant: "I4",
                at: entry.at,
                message: format!("{dot} had payload {first:016x}, and now has {payload:016x}"),
            });
        }
    }
}

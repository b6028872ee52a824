//! I11: a kill switch applies to every game on a node from the moment the node receives it, across
//! activations and restarts, and every node eventually receives it.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::history::{History, NodeIndex, Observation};

/// Adds a violation for every read with the wrong disabled rules, and every node that missed a kill record.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut known: BTreeMap<NodeIndex, BTreeMap<&str, (u64, bool)>> = BTreeMap::new();
    let mut newest: BTreeMap<&str, (u64, bool)> = BTreeMap::new();
    let mut violate = |at, message| found.push(Violation { invariant: "I11", at, message });
    for entry in history.entries() {
        match &entry.observation {
            Observation::KillApplied { node, rule, order, off } => {
                let record = (*order, *off);
                for records in [&mut newest, known.entry(*node).or_default()] {
                    let highest = records.entry(rule).or_insert(record);
                    *highest = record.max(*highest);
                }
            }
            Observation::Read { node, off, .. } => {
                let known = known.get(node).into_iter().flatten();
                let expected: BTreeSet<&str> =
                    known.filter(|(_, (_, off))| *off).map(|(rule, _)| *rule).collect();
                let seen: BTreeSet<&str> = off.iter().map(String::as_str).collect();
                if seen != expected {
                    let message = format!(
                        "a game at node {node} saw {seen:?} as disabled, but the node has {expected:?}"
                    );
                    violate(entry.at, message);
                }
            }
            _ => {}
        }
    }
    for (node, entry) in history.final_states() {
        let received = known.remove(&node).unwrap_or_default();
        for (rule, (order, _)) in &newest {
            if received.get(rule).is_none_or(|(known, _)| known < order) {
                let message = format!("node {node} never received record {order} of rule {rule}");
                violate(entry.at, message);
            }
        }
    }
}

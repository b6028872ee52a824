//! I11: a kill switch applies to every game on a node from the moment the node receives it, across
//! activations and restarts, and every node eventually receives it.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::history::{Happened, History, NodeIndex};

/// Adds a violation for every game that went by something else, and for every node that never heard.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut known: BTreeMap<NodeIndex, BTreeMap<&str, (u64, bool)>> = BTreeMap::new();
    let mut newest: BTreeMap<&str, (u64, bool)> = BTreeMap::new();
    let mut violated = |at, message| found.push(Violation { invariant: "I11", at, message });
    for entry in history.entries() {
        match &entry.happened {
            Happened::Switched { node, rule, order, off } => {
                let place = (*order, *off);
                for said in [&mut newest, known.entry(*node).or_default()] {
                    let highest = said.entry(rule).or_insert(place);
                    *highest = place.max(*highest);
                }
            }
            Happened::Read { node, off, .. } => {
                let known = known.get(node).into_iter().flatten();
                let expected: BTreeSet<&str> =
                    known.filter(|(_, (_, off))| *off).map(|(rule, _)| *rule).collect();
                let seen: BTreeSet<&str> = off.iter().map(String::as_str).collect();
                if seen != expected {
                    let message = format!(
                        "a game at node {node} went by {seen:?} as switched off, the node knows {expected:?}"
                    );
                    violated(entry.at, message);
                }
            }
            _ => {}
        }
    }
    for (node, entry) in history.settled() {
        let here = known.remove(&node).unwrap_or_default();
        for (rule, (order, _)) in &newest {
            if here.get(rule).is_none_or(|(known, _)| known < order) {
                let message = format!("node {node} never heard of record {order} of rule {rule}");
                violated(entry.at, message);
            }
        }
    }
}

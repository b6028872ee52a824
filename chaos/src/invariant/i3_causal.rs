//! I3: a session delivers each stream in order, and no event before its causal dependencies.

use std::collections::BTreeMap;

use cairn_gossip::{Dot, Stream, VersionVector};

use super::Violation;
use crate::history::{History, Observation, SessionIndex};

/// The deliveries of one session so far.
#[derive(Default)]
struct Order {
    /// The last sequence number of each stream.
    delivered: BTreeMap<Stream, u64>,
    /// The join of the delivered events' causal contexts.
    dependencies: VersionVector,
}

/// Adds a violation for every delivery out of order.
///
/// After an event is delivered, no event of its causal context may follow in the same session. Equivalently,
/// a delivery must not be in the join of the contexts of all earlier deliveries.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let mut contexts: BTreeMap<Dot, &VersionVector> = BTreeMap::new();
    for entry in history.entries() {
        if let Observation::Published { dot, context, .. } = &entry.observation {
            contexts.insert(*dot, context);
        }
    }
    let mut sessions: BTreeMap<SessionIndex, Order> = BTreeMap::new();
    for entry in history.entries() {
        let Observation::Delivered { consumer, session, dot, .. } = &entry.observation else {
            continue;
        };
        let order = sessions.entry(*session).or_default();
        let mut violate = |message: String| {
            found.push(Violation { invariant: "I3", at: entry.at, message });
        };
        let last = order.delivered.entry(dot.stream).or_default();
        if dot.seq <= *last {
            violate(format!(
                "consumer {consumer} received {dot} after sequence {last} of its stream, in session {session}"
            ));
        }
        *last = dot.seq;
        if order.dependencies.contains(dot) {
            violate(format!(
                "consumer {consumer} received {dot} after an event that depends on it, in session {session}"
            ));
        }
        if let Some(context) = contexts.get(dot) {
            order.dependencies.join(context);
        }
    }
}

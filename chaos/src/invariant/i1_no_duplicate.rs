//! I1: no consumer sees an event twice.
//!
//! Within a session this holds under any fault. Across sessions it holds for a consumer that commits
//! the cursor together with its effects; a consumer whose cursor the node stores never sees a
//! duplicate at or below an ack that this node confirmed. Two copies with one idempotency key are one
//! event, unless the first was lost with its host before it was replicated, which leaves no record of
//! its delivery. A timer firing has no such exception. Events with one key are one event, whatever their
//! channel names.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::event::TIMER_SCOPE;
use cairn_gossip::{Dot, EventKey, NodeId, VersionVector};

use super::Violation;
use crate::history::{ConsumerIndex, CursorMode, History, NodeIndex, Observation, SessionIndex};

#[derive(Clone, Default)]
struct Seen {
    dots: BTreeSet<Dot>,
    /// The most recent event for each key.
    keys: BTreeMap<EventKey, Dot>,
}

impl Seen {
    /// Records a delivery, and describes it if it is a duplicate.
    fn record(&mut self, dot: Dot, key: Option<&EventKey>, lost: &Lost<'_>) -> Option<String> {
        if !self.dots.insert(dot) {
            return Some(format!("event {dot}"));
        }
        let key = key?;
        let counts = |first: &Dot| key.scope.starts_with(TIMER_SCOPE) || !lost.contains(first);
        let first = self.keys.insert(key.clone(), dot).filter(counts)?;
        Some(format!("key {key:?}, as {first} and as {dot},"))
    }
}

/// Events that were lost with their host.
struct Lost<'a> {
    replaced: BTreeSet<NodeId>,
    destroyed: BTreeSet<Dot>,
    final_vectors: Vec<&'a VersionVector>,
}

impl Lost<'_> {
    fn of(history: &History) -> Lost<'_> {
        let mut lost = Lost {
            replaced: BTreeSet::new(),
            destroyed: history.destroyed(),
            final_vectors: Vec::new(),
        };
        for entry in history.entries() {
            match &entry.observation {
                Observation::Replaced { host } => {
                    lost.replaced.insert(*host);
                }
                Observation::Settled { vector, .. } => lost.final_vectors.push(vector),
                _ => {}
            }
        }
        lost
    }

    fn contains(&self, dot: &Dot) -> bool {
        let survives = self.final_vectors.is_empty()
            || self.final_vectors.iter().any(|vector| vector.contains(dot));
        self.destroyed.contains(dot) || !survives && self.replaced.contains(&dot.stream.origin)
    }
}

/// Adds a violation for every forbidden redelivery.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let lost = Lost::of(history);
    let mut by_session: BTreeMap<SessionIndex, (Seen, NodeIndex, CursorMode)> = BTreeMap::new();
    let mut by_consumer: BTreeMap<ConsumerIndex, Seen> = BTreeMap::new();
    let mut acked: BTreeMap<(ConsumerIndex, NodeIndex), VersionVector> = BTreeMap::new();
    for entry in history.entries() {
        let mut violate = |message: String| {
            found.push(Violation { invariant: "I1", at: entry.at, message });
        };
        match &entry.observation {
            Observation::SessionOpened { session, node, keeping: cursor_mode, .. } => {
                by_session.insert(*session, (Seen::default(), *node, *cursor_mode));
            }
            Observation::SuccessorAdded { consumer, within } => {
                let mut all = Seen::default();
                for Seen { dots, keys } in by_consumer.values().cloned() {
                    all.dots.extend(dots);
                    all.keys.extend(keys);
                }
                let counts = |dot: &Dot| within.as_ref().is_none_or(|events| events.contains(dot));
                all.dots.retain(counts);
                all.keys.retain(|_, dot| counts(dot));
                by_consumer.insert(*consumer, all);
            }
            Observation::Acked { consumer, node, cursor } => {
                acked.entry((*consumer, *node)).or_default().join(cursor)
            }
            Observation::Delivered { consumer, session, dot, key, .. } => {
                let Some((seen, node, cursor_mode)) = by_session.get_mut(session) else {
                    violate(format!("session {session} received {dot} before it opened"));
                    continue;
                };
                if let Some(duplicate) = seen.record(*dot, key.as_ref(), &lost) {
                    violate(format!(
                        "consumer {consumer} received {duplicate} twice in session {session} at node {node}"
                    ));
                    continue;
                }
                match cursor_mode {
                    CursorMode::WithEffect => {
                        let all_seen = by_consumer.entry(*consumer).or_default();
                        if let Some(duplicate) = all_seen.record(*dot, key.as_ref(), &lost) {
                            violate(format!(
                                "consumer {consumer}, which presents its cursor, received {duplicate} again in session {session} at node {node}"
                            ));
                        }
                    }
                    CursorMode::ByNode => {
                        if let Some(cursor) = acked.get(&(*consumer, *node))
                            && cursor.contains(dot)
                        {
                            violate(format!(
                                "consumer {consumer} received {dot} in session {session} although node {node} had confirmed its ack"
                            ));
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

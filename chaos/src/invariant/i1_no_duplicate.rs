//! I1: no consumer sees an event twice.
//!
//! Within a session this holds under any fault. Across sessions it holds for a consumer that commits
//! the cursor together with its effects; a consumer whose cursor the node stores never sees a
//! duplicate at or below an ack that this node confirmed. Two copies with one idempotency key are one
//! event, unless the first was lost with its host before it was replicated, which leaves no record of
//! its delivery. A timer's instant has no such exception.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::event::TIMER_SCOPE;
use cairn_gossip::{Dot, EventKey, NodeId, VersionVector};

use super::Violation;
use crate::history::{ConsumerIndex, Happened, History, Keeping, NodeIndex, SessionIndex};

#[derive(Clone, Default)]
struct Seen {
    dots: BTreeSet<Dot>,
    /// Under which event each key came last.
    keys: BTreeMap<EventKey, Dot>,
}

impl Seen {
    /// What this delivery repeats, if anything.
    fn repeats(&mut self, dot: Dot, key: Option<&EventKey>, lost: &Lost<'_>) -> Option<String> {
        if !self.dots.insert(dot) {
            return Some(format!("event {dot}"));
        }
        let key = key?;
        let counts = |first: &Dot| key.scope.starts_with(TIMER_SCOPE) || !lost.contains(first);
        let first = self.keys.insert(key.clone(), dot).filter(counts)?;
        Some(format!("key {key:?}, as {first} and as {dot},"))
    }
}

/// What went with its host.
struct Lost<'a> {
    replaced: BTreeSet<NodeId>,
    destroyed: BTreeSet<Dot>,
    /// What each node has at the end.
    left: Vec<&'a VersionVector>,
}

impl Lost<'_> {
    fn of(history: &History) -> Lost<'_> {
        let mut lost =
            Lost { replaced: BTreeSet::new(), destroyed: history.destroyed(), left: Vec::new() };
        for entry in history.entries() {
            match &entry.happened {
                Happened::Replaced { host } => {
                    lost.replaced.insert(*host);
                }
                Happened::Settled { vector, .. } => lost.left.push(vector),
                _ => {}
            }
        }
        lost
    }

    fn contains(&self, dot: &Dot) -> bool {
        let is_left = self.left.is_empty() || self.left.iter().any(|vector| vector.contains(dot));
        self.destroyed.contains(dot) || !is_left && self.replaced.contains(&dot.stream.origin)
    }
}

/// Adds a violation for every delivery that the consumer must not have seen again.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let lost = Lost::of(history);
    let mut by_session: BTreeMap<SessionIndex, (Seen, NodeIndex, Keeping)> = BTreeMap::new();
    let mut by_life: BTreeMap<ConsumerIndex, Seen> = BTreeMap::new();
    let mut acked: BTreeMap<(ConsumerIndex, NodeIndex), VersionVector> = BTreeMap::new();
    for entry in history.entries() {
        let mut violated = |message: String| {
            found.push(Violation { invariant: "I1", at: entry.at, message });
        };
        match &entry.happened {
            Happened::SessionOpened { session, node, keeping, .. } => {
                by_session.insert(*session, (Seen::default(), *node, *keeping));
            }
            Happened::Succeeds { consumer } => {
                let mut all = Seen::default();
                for Seen { dots, keys } in by_life.values().cloned() {
                    all.dots.extend(dots);
                    all.keys.extend(keys);
                }
                by_life.insert(*consumer, all);
            }
            Happened::Acked { consumer, node, cursor } => {
                acked.entry((*consumer, *node)).or_default().join(cursor)
            }
            Happened::Delivered { consumer, session, dot, key, .. } => {
                let Some((seen, node, keeping)) = by_session.get_mut(session) else {
                    violated(format!("session {session} was given {dot} before it opened"));
                    continue;
                };
                if let Some(what) = seen.repeats(*dot, key.as_ref(), &lost) {
                    violated(format!(
                        "consumer {consumer} was given {what} twice in session {session} at node {node}"
                    ));
                    continue;
                }
                match keeping {
                    Keeping::WithEffect => {
                        let life = by_life.entry(*consumer).or_default();
                        if let Some(what) = life.repeats(*dot, key.as_ref(), &lost) {
                            violated(format!(
                                "consumer {consumer}, which presents its cursor, was given {what} again in session {session} at node {node}"
                            ));
                        }
                    }
                    Keeping::ByNode => {
                        if let Some(cursor) = acked.get(&(*consumer, *node))
                            && cursor.contains(dot)
                        {
                            violated(format!(
                                "consumer {consumer} was given {dot} in session {session} although node {node} had answered an ack of it"
                            ));
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

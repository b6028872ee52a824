//! I2: every event that was accepted, or delivered to anyone, reaches every subscribed consumer.
//!
//! Checked at the end, after the fleet has had time to converge. A consumer must receive every event on
//! its topics outside the cursor of its first session, and every timer that came due since; a copy with
//! the same key counts. An unacknowledged event may be lost with its host.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{Dot, EventKey, NodeId, VersionVector};

use super::Violation;
use crate::history::{ConsumerIndex, Happened, History};

const ACCEPTED: &str = "accepted";

struct Owed<'a> {
    /// The line of its first session.
    since: usize,
    from: Option<&'a VersionVector>,
    topics: &'a [String],
    dots: BTreeSet<Dot>,
    keys: BTreeSet<&'a EventKey>,
}

/// Adds a violation for every event that a consumer was owed and never given.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let Some(end) = history.entries().last() else {
        return;
    };
    let mut events: BTreeMap<Dot, (&str, Option<&EventKey>, &str)> = BTreeMap::new();
    let mut consumers: BTreeMap<ConsumerIndex, Owed<'_>> = BTreeMap::new();
    let mut replaced: BTreeSet<NodeId> = BTreeSet::new();
    let mut due: BTreeMap<&EventKey, (usize, &str)> = BTreeMap::new();
    for (line, entry) in history.entries().iter().enumerate() {
        match &entry.happened {
            Happened::Due { key, topic } => {
                due.insert(key, (line, topic));
            }
            Happened::Skipped { key } => {
                due.remove(key);
            }
            Happened::Published { dot, topic, key, .. } => {
                events.insert(*dot, (topic, key.as_ref(), ACCEPTED));
            }
            Happened::SessionOpened { consumer, from, topics, .. } => {
                consumers.entry(*consumer).or_insert_with(|| Owed {
                    since: line,
                    from: from.as_ref(),
                    topics,
                    dots: BTreeSet::new(),
                    keys: BTreeSet::new(),
                });
            }
            Happened::Delivered { consumer, dot, topic, key, .. } => {
                events.entry(*dot).or_insert((topic, key.as_ref(), "given to another consumer"));
                if let Some(owed) = consumers.get_mut(consumer) {
                    owed.dots.insert(*dot);
                    owed.keys.extend(key);
                }
            }
            Happened::Replaced { host } => {
                replaced.insert(*host);
            }
            _ => {}
        }
    }
    events.retain(|dot, (.., how)| *how == ACCEPTED || !replaced.contains(&dot.stream.origin));
    // A key is behind a consumer when any copy of it was below its first cursor.
    let mut copies: BTreeMap<&EventKey, Vec<Dot>> = BTreeMap::new();
    for (dot, (_, key, _)) in &events {
        if let Some(key) = key {
            copies.entry(*key).or_default().push(*dot);
        }
    }
    for (consumer, owed) in &consumers {
        let asks = |topic: &str| owed.topics.is_empty() || owed.topics.iter().any(|t| t == topic);
        for (key, (line, topic)) in &due {
            if *line > owed.since && asks(topic) && !owed.keys.contains(key) {
                found.push(Violation {
                    invariant: "I2",
                    at: end.at,
                    message: format!(
                        "consumer {consumer} was never told of {key:?}, which was due"
                    ),
                });
            }
        }
        for (dot, (topic, key, how)) in &events {
            let asked = asks(topic);
            let given = owed.dots.contains(dot) || key.is_some_and(|key| owed.keys.contains(key));
            let before = |dot: &Dot| owed.from.is_some_and(|from| from.contains(dot));
            let behind = before(dot)
                || key.and_then(|key| copies.get(key)).is_some_and(|all| all.iter().any(before));
            if asked && !given && !behind {
                found.push(Violation {
                    invariant: "I2",
                    at: end.at,
                    message: format!("consumer {consumer} was never given {dot}, which was {how}"),
                });
            }
        }
    }
}

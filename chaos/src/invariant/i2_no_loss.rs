//! I2: every event that was accepted, or delivered to anyone, reaches every subscribed consumer.
//!
//! Checked at the end, after the fleet has had time to converge. A consumer must receive every event on
//! its topics outside the cursor of its first session, and every timer that came due since; a copy with
//! the same key counts. An unacknowledged event may be lost with its host.
//!
//! Runs with disasters also record gaps. A gap excuses exactly the events that it skipped, and has no count
//! if its streams have had none of the consumer's topics since. An event of which every copy was destroyed is excused, but
//! such a timer instant needs a gap.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{Dot, EventKey, NodeId, VersionVector, tombstone};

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
    /// The line of its last gap that may stand for destroyed events.
    last_gap: usize,
}

impl Owed<'_> {
    fn asks(&self, topic: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|one| one == topic)
    }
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
    let mut written: BTreeMap<Dot, (&str, Option<&EventKey>)> = BTreeMap::new();
    let destroyed = history.destroyed();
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
                    // Its node may not have known of the events before its subscription.
                    dots: written.keys().copied().collect(),
                    keys: written.values().filter_map(|(_, key)| *key).collect(),
                    last_gap: 0,
                });
            }
            Happened::Written { dot, topic, key } => {
                _ = written.insert(*dot, (topic, key.as_ref()))
            }
            Happened::Gap { consumer, skipped, is_counted } => {
                let Some(owed) = consumers.get_mut(consumer) else { continue };
                let mut since = skipped
                    .iter()
                    .flat_map(|dot| written.range(*dot..Dot { seq: u64::MAX, ..*dot }));
                let is_tombstone = |(_, (topic, _)): (_, &(&str, _))| *topic == tombstone::TOPIC;
                if !is_counted || since.clone().any(is_tombstone) {
                    owed.last_gap = line;
                } else if !since.any(|(_, (topic, _))| owed.asks(topic)) {
                    let message = format!("consumer {consumer} got a gap, but missed nothing");
                    found.push(Violation { invariant: "I2", at: entry.at, message });
                }
                owed.dots.extend(skipped.iter());
                owed.keys.extend(skipped.iter().filter_map(|dot| written.get(dot)?.1));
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
    events.retain(|dot, _| !destroyed.contains(dot));
    let is_destroyed = |key: &EventKey| {
        let mut copies = written.iter().filter(|(_, (_, of))| *of == Some(key));
        copies.any(|(dot, _)| destroyed.contains(dot))
    };
    // A key is behind a consumer when any copy of it was below its first cursor.
    let mut copies: BTreeMap<&EventKey, Vec<Dot>> = BTreeMap::new();
    for (dot, (_, key, _)) in &events {
        if let Some(key) = key {
            copies.entry(*key).or_default().push(*dot);
        }
    }
    for (consumer, owed) in &consumers {
        for (key, (line, topic)) in &due {
            let is_missing = *line > owed.since && owed.asks(topic) && !owed.keys.contains(key);
            if is_missing && !(owed.last_gap > *line && is_destroyed(key)) {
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
            let asked = owed.asks(topic);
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

//! I2: every event that was accepted, or delivered to any consumer, reaches every subscribed consumer.
//!
//! Checked at the end, after the fleet has had time to converge. A consumer must receive every event on
//! its topics outside the cursor of its first session, and every timer that came due since; a copy with
//! the same key counts. An unacknowledged event may be lost with its host. Without a gap, that first cursor
//! covers no event for the consumer that was written after its first request.
//!
//! Only the events that share a channel name with a consumer count for it: no other may reach it, or stand in for one
//! with the same key.
//!
//! Runs with disasters or restores also record gaps. A gap exempts exactly the events that it skipped. It may carry a
//! count only if its streams have had an event on the consumer's topics since, and that count includes
//! the skipped events. An event whose copies were all destroyed is exempt, but a destroyed timer firing requires
//! a gap.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{ChannelNames, Dot, EventKey, NodeId, VersionVector, tombstone};

use super::Violation;
use crate::history::{ConsumerIndex, History, Observation};

const ACCEPTED: &str = "accepted";

struct Subscriber<'a> {
    /// History index of the consumer's first session.
    since: usize,
    from: Option<&'a VersionVector>,
    topics: &'a [String],
    dots: BTreeSet<Dot>,
    keys: BTreeSet<&'a EventKey>,
    /// History index of the last gap that may cover destroyed events.
    last_gap: usize,
}

impl Subscriber<'_> {
    fn subscribes(&self, topic: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|one| one == topic)
    }
}

/// The channel names of events and consumers.
#[derive(Default)]
struct Names<'a> {
    events: BTreeMap<Dot, &'a ChannelNames>,
    consumers: BTreeMap<ConsumerIndex, &'a [String]>,
}

impl Names<'_> {
    fn are_shared(&self, consumer: &ConsumerIndex, dot: &Dot) -> bool {
        let event = self.events.get(dot).filter(|names| !names.is_all());
        event.zip(self.consumers.get(consumer)).is_none_or(|(event, consumer)| {
            event.iter().any(|name| consumer.iter().any(|own| own == name))
        })
    }
}

/// Adds a violation for every event that a consumer should have received but did not, and the reverse.
pub fn check(history: &History, found: &mut Vec<Violation>) {
    let Some(end) = history.entries().last() else {
        return;
    };
    let mut events: BTreeMap<Dot, (&str, Option<&EventKey>, &str)> = BTreeMap::new();
    let mut consumers: BTreeMap<ConsumerIndex, Subscriber<'_>> = BTreeMap::new();
    let mut replaced: BTreeSet<NodeId> = BTreeSet::new();
    let mut due: BTreeMap<&EventKey, (usize, &str)> = BTreeMap::new();
    let mut written: BTreeMap<Dot, (&str, Option<&EventKey>)> = BTreeMap::new();
    let mut names = Names::default();
    // The events that have been written since each waiting consumer's first request.
    let mut awaited: BTreeMap<ConsumerIndex, Vec<Dot>> = BTreeMap::new();
    let (destroyed, mut has_disaster) = (history.destroyed(), false);
    for (index, entry) in history.entries().iter().enumerate() {
        match &entry.observation {
            Observation::Due { key, topic } => {
                due.insert(key, (index, topic));
            }
            Observation::Skipped { key } => {
                due.remove(key);
            }
            Observation::Published { dot, topic, key, .. } => {
                events.insert(*dot, (topic, key.as_ref(), ACCEPTED));
            }
            Observation::Destroyed { .. } => has_disaster = true,
            Observation::Subscribed { consumer } => _ = awaited.insert(*consumer, Vec::new()),
            Observation::SessionOpened { consumer, from, topics, .. } => {
                let mut later = awaited.remove(consumer).into_iter().flatten().filter(|dot| {
                    let is_topic = |topic: &String| topic == written[dot].0;
                    names.are_shared(consumer, dot)
                        && (topics.is_empty() || topics.iter().any(is_topic))
                });
                if let Some(dot) = later.find(|dot| from.iter().any(|from| from.contains(dot))) {
                    let message = format!(
                        "consumer {consumer} skips {dot} without a gap, although it had subscribed"
                    );
                    found.push(Violation { invariant: "I2", at: entry.at, message });
                }
                // A node that has replaced lost ones may not have known of events written before the subscription.
                let earlier = written.iter().filter(|_| has_disaster);
                consumers.entry(*consumer).or_insert_with(|| Subscriber {
                    since: index,
                    from: from.as_ref(),
                    topics,
                    dots: earlier.clone().map(|(dot, _)| *dot).collect(),
                    keys: earlier
                        .filter_map(|(dot, (_, key))| {
                            key.filter(|_| names.are_shared(consumer, dot))
                        })
                        .collect(),
                    last_gap: 0,
                });
            }
            Observation::NamesSelected { consumer, names: selected } => {
                names.consumers.insert(*consumer, selected);
            }
            Observation::Written { dot, topic, key, names: addressed } => {
                written.insert(*dot, (topic, key.as_ref()));
                awaited.values_mut().for_each(|later| later.push(*dot));
                names.events.insert(*dot, addressed);
            }
            Observation::Gap { consumer, skipped, count } => {
                awaited.remove(consumer);
                let Some(state) = consumers.get_mut(consumer) else { continue };
                let mut since = skipped
                    .iter()
                    .flat_map(|dot| written.range(*dot..Dot { seq: u64::MAX, ..*dot }))
                    .filter(|(dot, _)| names.are_shared(consumer, dot));
                let skipped = Vec::from_iter(
                    skipped.iter().copied().filter(|dot| names.are_shared(consumer, dot)),
                );
                let is_tombstone = |(_, (topic, _)): (_, &(&str, _))| *topic == tombstone::TOPIC;
                if count.is_none() || since.clone().any(is_tombstone) {
                    state.last_gap = index;
                } else if !since.any(|(_, (topic, _))| state.subscribes(topic)) {
                    let message = format!("consumer {consumer} got a gap, but missed nothing");
                    found.push(Violation { invariant: "I2", at: entry.at, message });
                }
                let is_missed = |dot: &&Dot| {
                    let is_due = |(topic, key): &(&str, Option<&EventKey>)| {
                        *topic != tombstone::TOPIC && state.subscribes(topic) && key.is_none()
                    };
                    !state.dots.contains(dot) && written.get(dot).is_some_and(is_due)
                };
                let missed = skipped.iter().filter(is_missed).count() as u64;
                if let Some(count) = count.filter(|count| *count < missed) {
                    let message =
                        format!("consumer {consumer} got a gap of {count}, but missed {missed}");
                    found.push(Violation { invariant: "I2", at: entry.at, message });
                }
                state.dots.extend(skipped.iter());
                state.keys.extend(skipped.iter().filter_map(|dot| written.get(dot)?.1));
            }
            Observation::Delivered { consumer, dot, topic, key, .. } => {
                events.entry(*dot).or_insert((topic, key.as_ref(), "delivered elsewhere"));
                if !names.are_shared(consumer, dot) {
                    let message = format!(
                        "consumer {consumer} received {dot}, which is for other channel names"
                    );
                    found.push(Violation { invariant: "I2", at: entry.at, message });
                }
                if let Some(state) = consumers.get_mut(consumer) {
                    state.dots.insert(*dot);
                    state.keys.extend(key);
                }
            }
            Observation::Replaced { host } => {
                replaced.insert(*host);
            }
            _ => {}
        }
    }
    events
        .retain(|dot, (.., status)| *status == ACCEPTED || !replaced.contains(&dot.stream.origin));
    events.retain(|dot, _| !destroyed.contains(dot));
    let is_destroyed = |key: &EventKey| {
        let mut copies = written.iter().filter(|(_, (_, other))| *other == Some(key));
        copies.any(|(dot, _)| destroyed.contains(dot))
    };
    // A key predates a consumer if any of its copies is covered by the consumer's first cursor.
    let mut copies: BTreeMap<&EventKey, Vec<Dot>> = BTreeMap::new();
    for (dot, (_, key, _)) in &events {
        if let Some(key) = key {
            copies.entry(*key).or_default().push(*dot);
        }
    }
    for (consumer, state) in &consumers {
        for (key, (index, topic)) in &due {
            let is_missing =
                *index > state.since && state.subscribes(topic) && !state.keys.contains(key);
            if is_missing && !(state.last_gap > *index && is_destroyed(key)) {
                found.push(Violation {
                    invariant: "I2",
                    at: end.at,
                    message: format!("consumer {consumer} never received {key:?}, which was due"),
                });
            }
        }
        for (dot, (topic, key, status)) in &events {
            let is_subscribed = state.subscribes(topic) && names.are_shared(consumer, dot);
            let is_delivered =
                state.dots.contains(dot) || key.is_some_and(|key| state.keys.contains(key));
            let before = |dot: &Dot| {
                state.from.is_some_and(|from| from.contains(dot)) && names.are_shared(consumer, dot)
            };
            let predates_join = before(dot)
                || key.and_then(|key| copies.get(key)).is_some_and(|all| all.iter().any(before));
            if is_subscribed && !is_delivered && !predates_join {
                found.push(Violation {
                    invariant: "I2",
                    at: end.at,
                    message: format!(
                        "consumer {consumer} never received {dot}, which was {status}"
                    ),
                });
            }
        }
    }
}

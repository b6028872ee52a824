//! The topics and keys of evicted events, and their transfer to a node that never had the events.
//!
//! Without the keys, that node would deliver a used key again. Without the topics, it would report a
//! gap to consumers that missed nothing. So it fetches both before it accepts a gap.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::records::channel_names::{ChannelNames, KeyNames, name_of};
use crate::records::keys::{KeyDigest, KeyKind};
use crate::types::element::{Element, appended, is_default};
use crate::types::id::{Dot, Stream};

/// Maximum number of labels per stream. Beyond it, the oldest events are assumed to match any topic.
const LABELS_MAX: usize = 128;
/// Maximum number of keys in one frame or one row on disk. Labels and streams also count toward it.
pub(crate) const PAGE_KEYS_MAX: usize = 2_000;
/// The size of a key in a frame, at least.
pub(crate) const KEY_BYTES: usize = 18;
/// Maximum number of streams in one request.
pub(crate) const REQUEST_STREAMS_MAX: usize = 256;

/// The hashes of an event's topic, and of its channel or a channel name. A collision can only cause a needless gap report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Label {
    topic: u32,
    channel: Option<u32>,
}

impl Label {
    pub fn new(topic: &str, channel: Option<&str>) -> Label {
        Label { topic: hash(topic), channel: channel.map(hash) }
    }

    /// Returns whether the label may match a subscription. An empty list matches everything.
    pub fn matches(&self, topics: &[String], channels: &[String]) -> bool {
        let has = |names: &[String], id| names.is_empty() || names.iter().any(|n| hash(n) == id);
        let has_name = |id| channels.iter().any(|channel| hash(name_of(channel)) == id);
        self.topic == hash(crate::records::tombstone::TOPIC)
            || has(topics, self.topic)
                && self.channel.is_none_or(|id| has(channels, id) || has_name(id))
    }
}

/// FNV-1a: stable, and cheap enough for every event.
fn hash(name: &str) -> u32 {
    name.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// A summary of one stream's evicted events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evicted {
    /// The last event that the summary covers.
    through: u64,
    /// Events up to this sequence number may have any label.
    unlabelled: u64,
    /// The last event with each label.
    labels: BTreeMap<Label, u64>,
    /// Some event keys are unknown: they were displaced, or no peer could supply them.
    pub(crate) keys_missing: bool,
    /// The same summary with a label for each of an event's channel names, once an event has had any. It is sent and
    /// stored separately, because release 0.11 delivers such events to all, and must report their gaps to all.
    #[serde(skip)]
    pub by_name: Option<Box<Evicted>>,
}

impl Evicted {
    /// Records consecutive events with the same label and channel names.
    pub fn record(&mut self, label: Label, names: &ChannelNames, first: u64, last: u64) {
        if self.by_name.is_none() && !names.is_all() {
            self.by_name = Some(Box::new(self.clone()));
        }
        match &mut self.by_name {
            Some(by_name) if names.is_all() => by_name.insert(label, first, last),
            Some(by_name) => names.iter().for_each(|name| {
                by_name.insert(Label { channel: Some(hash(name)), ..label }, first, last)
            }),
            None => {}
        }
        self.insert(label, first, last);
    }

    fn insert(&mut self, label: Label, first: u64, last: u64) {
        if first > self.through.saturating_add(1) {
            self.unlabelled = first - 1;
        }
        self.through = self.through.max(last);
        let known = self.labels.entry(label).or_default();
        *known = last.max(*known);
        if self.labels.len() > LABELS_MAX {
            self.unlabelled = self.labels.values().copied().min().unwrap_or(0).max(self.unlabelled);
            self.labels.retain(|_, last| *last > self.unlabelled);
        }
    }

    /// Returns whether an event from `first` to `last` may have a matching label.
    pub fn may_have(&self, first: u64, last: u64, is_match: impl Fn(&Label) -> bool) -> bool {
        self.parts().all(|part| {
            last > part.through
                || first <= part.unlabelled
                || part.labels.iter().any(|(label, last)| *last >= first && is_match(label))
        })
    }

    fn parts(&self) -> impl Iterator<Item = &Evicted> {
        std::iter::once(self).chain(self.by_name.as_deref())
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.parts().all(|part| part.labels.len() <= LABELS_MAX)
    }

    /// Returns the summary's size in a frame, measured in keys.
    pub(crate) fn weight(&self) -> usize {
        self.parts().map(|part| part.labels.len() + 4).sum()
    }
}

/// A part of the response to `Body::EvictedRequest`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictedPage {
    /// The requested start, exclusive.
    pub after: Dot,
    /// The last event that `keys` covers.
    pub through: u64,
    /// The event keys, each with its sequence number.
    pub keys: Vec<(u64, KeyKind, KeyDigest)>,
    /// The summary of the whole stream.
    pub summary: Evicted,
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub names: PageNames,
}

/// The channel names of a page's events. Releases before 0.12 neither send nor read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageNames {
    pub keys: KeyNames,
    /// [`Evicted::by_name`].
    pub summary: Option<Box<Evicted>>,
}

impl Element for EvictedPage {
    const IS_INDEPENDENT: bool = true;
    const NAME: &'static str = "page of evicted events";
}

/// Keys that a peer supplied, as they are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchedKeys {
    pub kind: KeyKind,
    /// The end of the log when the keys arrived, which determines their eviction order.
    pub position: u64,
    pub stream: Stream,
    /// The keys with their sequence numbers, in ascending order.
    pub keys: Vec<(u64, KeyDigest)>,
    /// Not part of the stored row: see [`DroppedKeys::names`](crate::DroppedKeys::names).
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub names: KeyNames,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(evicted: &Evicted, topic: &str, first: u64, last: u64) -> bool {
        evicted.may_have(first, last, |label| label.matches(&[topic.into()], &["a/prod".into()]))
    }

    #[test]
    fn only_recorded_events_are_ruled_out() {
        let (mut evicted, all) = (Evicted::default(), &ChannelNames::ALL);
        evicted.record(Label::new("boss", None), all, 3, 4);
        evicted.record(Label::new("boss", Some("a/test")), all, 5, 5);
        evicted.record(Label::new("chat", None), all, 6, 9);
        assert_eq!([4, 5].map(|first| has(&evicted, "boss", first, 9)), [true, false]);
        assert_eq!([2, 3].map(|first| has(&evicted, "quiet", first, 9)), [true, false]);
        assert!(has(&evicted, "quiet", 3, 10));
        (10..200).for_each(|seq| evicted.record(Label::new(&seq.to_string(), None), all, seq, seq));
        assert_eq!(evicted.labels.len(), LABELS_MAX);
        assert!(has(&evicted, "chat", 9, 199) && !has(&evicted, "chat", 100, 199));
    }

    #[test]
    fn events_for_other_channel_names_are_ruled_out() {
        let (mut evicted, boss) = (Evicted::default(), Label::new("boss", None));
        evicted.record(boss, &ChannelNames::ALL, 1, 1);
        evicted.record(boss, &ChannelNames::of(&["b/test"]), 2, 2);
        assert_eq!([1, 2].map(|first| has(&evicted, "boss", first, 2)), [true, false]);
        evicted.record(boss, &ChannelNames::of(&["b/prod", "b/test"]), 3, 3);
        evicted.record(boss, &ChannelNames::of(&["b/test"]), 4, 4);
        assert_eq!([3, 4].map(|first| has(&evicted, "boss", first, 4)), [true, false]);
        // Release 0.11 gets only this part.
        assert!(has(&Evicted { by_name: None, ..evicted.clone() }, "boss", 4, 4));
        evicted.record(boss, &ChannelNames::ALL, 5, 5);
        assert!(has(&evicted, "boss", 5, 5));
    }
}

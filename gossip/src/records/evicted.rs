//! The topics and keys of evicted events, and their transfer to a node that never had the events.
//!
//! Without the keys, that node would deliver a used key again. Without the topics, it would report a
//! gap to consumers that missed nothing. So it fetches both before it accepts a gap.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::records::keys::{KeyDigest, KeyKind};
use crate::types::element::Element;
use crate::types::id::{Dot, Stream};

/// Maximum number of labels per stream. Beyond it, the oldest events are assumed to match any topic.
const LABELS_MAX: usize = 128;
/// Maximum number of keys in one frame or one row on disk. Labels and streams also count toward it.
pub(crate) const PAGE_KEYS_MAX: usize = 2_000;
/// Maximum number of streams in one request.
pub(crate) const REQUEST_STREAMS_MAX: usize = 256;

/// The hashes of an event's topic and channel. A collision can only cause a needless gap report.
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
        self.topic == hash(crate::records::tombstone::TOPIC)
            || has(topics, self.topic) && self.channel.is_none_or(|channel| has(channels, channel))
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
}

impl Evicted {
    pub fn record(&mut self, label: Label, first: u64, last: u64) {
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
        last > self.through
            || first <= self.unlabelled
            || self.labels.iter().any(|(label, last)| *last >= first && is_match(label))
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.labels.len() <= LABELS_MAX
    }

    /// Returns the summary's size in a frame, measured in keys.
    pub(crate) fn weight(&self) -> usize {
        self.labels.len() + 4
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
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(evicted: &Evicted, topic: &str, first: u64, last: u64) -> bool {
        evicted.may_have(first, last, |label| label.matches(&[topic.into()], &["a/prod".into()]))
    }

    #[test]
    fn only_recorded_events_are_ruled_out() {
        let mut evicted = Evicted::default();
        evicted.record(Label::new("boss", None), 3, 4);
        evicted.record(Label::new("boss", Some("a/test")), 5, 5);
        evicted.record(Label::new("chat", None), 6, 9);
        assert_eq!([4, 5].map(|first| has(&evicted, "boss", first, 9)), [true, false]);
        assert_eq!([2, 3].map(|first| has(&evicted, "quiet", first, 9)), [true, false]);
        assert!(has(&evicted, "quiet", 3, 10));
        (10..200).for_each(|seq| evicted.record(Label::new(&seq.to_string(), None), seq, seq));
        assert_eq!(evicted.labels.len(), LABELS_MAX);
        assert!(has(&evicted, "chat", 9, 199) && !has(&evicted, "chat", 100, 199));
    }
}

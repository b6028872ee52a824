//! The node's causal local order of events, without payloads. Sessions iterate over it.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::channel_names::is_shared;
use cairn_gossip::cursor::{Entry, Slot};
use cairn_gossip::{
    BatchHeader, ChannelNames, Cursor, Dot, DotRange, Dropped, Evicted, Incarnations, Paged,
    Paging, PositionIndex, Repeat, Stream, VersionVector, era, tombstone,
};
use serde::{Deserialize, Serialize};

/// The metadata of a delivered event that sessions need.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Item {
    /// Position of the event's batch in the local log.
    pub(crate) position: u64,
    /// Index within the batch.
    pub(crate) index: u32,
    pub(crate) dot: Dot,
    pub(crate) topic: u32,
    recipients: Recipients,
    pub(crate) kind: Kind,
    /// Timestamp by the publisher's clock.
    pub(crate) time_ms: u64,
    /// The batch's [era].
    pub(crate) era: u64,
    /// Whether an earlier event with the same key was delivered on this node, to all recipients of this one.
    suppressed: bool,
}

/// The consumers that an event is addressed to. The numbers are ids of interned names.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Recipients {
    All,
    Channel(u32),
    Names(u32),
}

/// Another event with the key of an event in the log. It matters only to its own recipients.
#[derive(Debug)]
struct Duplicate {
    /// `None` if it comes first on this node. Otherwise a consumer may have seen it at another node.
    later: Option<Dot>,
    names: ChannelNames,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Plain,
    Keyed,
    Timer {
        instant_ms: u64,
        may_repeat: bool,
    },
    /// See [`tombstone`].
    Tombstone {
        instant_ms: u64,
    },
}

impl Item {
    /// Returns whether a consumer may have received a duplicate on another node.
    pub(crate) fn has_key(&self) -> bool {
        matches!(self.kind, Kind::Keyed | Kind::Timer { .. })
    }

    /// Returns the time from which the event's age counts. For a timer, that is its scheduled instant.
    pub(crate) fn occurred_ms(&self) -> u64 {
        match self.kind {
            Kind::Timer { instant_ms, .. } => instant_ms,
            _ => self.time_ms,
        }
    }
}

/// A session's topic and channel filter. An empty list matches everything.
#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) topics: Vec<String>,
    /// An event without a channel passes if it shares a name with one of these.
    pub(crate) channels: Vec<String>,
}

/// Every delivered event in local order, with its topic and its channel.
#[derive(Debug)]
pub(crate) struct Log {
    /// Absolute index of the first item.
    start: usize,
    items: Paged<Item>,
    positions: PositionIndex,
    /// The version vector of all events that were ever in `items`.
    delivered: VersionVector,
    pub(crate) incarnations: Incarnations,
    /// Interned topic and channel names.
    names: Vec<String>,
    name_ids: BTreeMap<String, u32>,
    /// The duplicates of each event in `items` that is not suppressed. Events without duplicates have no entry.
    copies: BTreeMap<Dot, Vec<Duplicate>>,
    /// The evicted or skipped prefix of each stream.
    dropped: VersionVector,
    /// Number of changes to `dropped`.
    losses: u64,
    /// The replica's summaries of `dropped`.
    pub(crate) evicted: BTreeMap<Stream, Evicted>,
    /// For each tombstone in `items`, the lost event.
    tombstones: BTreeMap<Dot, Dot>,
    /// The streams whose processes are still running. It is current only while a cursor is unresolved.
    pub(crate) running: BTreeSet<Stream>,
}

impl Log {
    pub(crate) fn new(paging: &Paging) -> Log {
        Log {
            start: 0,
            items: Paged::new(paging.clone()),
            positions: PositionIndex::new(paging.clone()),
            delivered: VersionVector::new(),
            incarnations: Incarnations::default(),
            names: Vec::new(),
            name_ids: BTreeMap::new(),
            copies: BTreeMap::new(),
            dropped: VersionVector::new(),
            losses: 0,
            evicted: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            running: BTreeSet::new(),
        }
    }

    /// Appends a batch. `suppressed` and `repeats` are the duplicates that the replica
    /// has found in it. O(events × log n).
    pub(crate) fn push(
        &mut self,
        position: u64,
        header: &BatchHeader,
        suppressed: &[bool],
        repeats: &[Repeat],
    ) {
        let BatchHeader { stream, first_seq, .. } = *header;
        // A batch that expired during its write keeps its position, and counts as seen.
        if first_seq == 1 && stream.incarnation.epoch >= self.delivered.horizon() {
            self.incarnations.insert(stream, header.parent);
        }
        let (mut keys, mut repeats) = (header.keys.iter().peekable(), repeats.iter().peekable());
        for (index, event) in (0_u32..).zip(&header.events) {
            let dot = Dot { stream, seq: first_seq.saturating_add(u64::from(index)) };
            let key = keys.next_if(|(at, _)| *at == index).map(|(_, key)| key);
            let suppressed = suppressed.get(index as usize) == Some(&true);
            while let Some(Repeat { first, names, .. }) = repeats.next_if(|one| one.index == index)
            {
                if let Some(first) = first {
                    self.add_copy(*first, dot, &event.names);
                }
                if !suppressed {
                    let earlier = Duplicate { later: None, names: names.clone() };
                    self.copies.entry(dot).or_default().push(earlier);
                }
            }
            let mut channel = event.channel.as_deref();
            let kind = match key.zip(channel) {
                Some((key, name)) if key.is_timer_of(name) => {
                    Kind::Timer { instant_ms: key.n, may_repeat: event.may_repeat }
                }
                Some((key, name))
                    if let Some((timer_channel, lost)) = tombstone::parse(name, key) =>
                {
                    channel = Some(timer_channel);
                    self.tombstones.insert(dot, lost);
                    Kind::Tombstone { instant_ms: key.n }
                }
                _ => key.map_or(Kind::Plain, |_| Kind::Keyed),
            };
            let topic = self.name_id(&event.topic);
            let recipients = match channel {
                Some(channel) => Recipients::Channel(self.name_id(channel)),
                None if event.names.is_all() => Recipients::All,
                None => Recipients::Names(self.name_id(event.names.as_str())),
            };
            let (time_ms, era) = (event.time_ms, era::of(header.lamport));
            self.positions.push(dot, self.end() as u64);
            self.items.push(Item {
                position,
                index,
                dot,
                topic,
                recipients,
                kind,
                time_ms,
                era,
                suppressed,
            });
            self.delivered.advance(stream, dot.seq);
        }
    }

    /// Records a duplicate: a recipient of `copy` that has seen it must not receive `first`.
    pub(crate) fn add_copy(&mut self, first: Dot, copy: Dot, names: &ChannelNames) {
        let copy = Duplicate { later: Some(copy), names: names.clone() };
        self.copies.entry(first).or_default().push(copy);
    }

    /// Returns the event that a tombstone reports as lost, unless it has since arrived.
    pub(crate) fn lost_event(&self, tombstone: &Dot) -> Option<&Dot> {
        self.tombstones.get(tombstone).filter(|lost| !self.delivered.contains(lost))
    }

    fn name_id(&mut self, name: &str) -> u32 {
        if let Some(id) = self.name_ids.get(name) {
            return *id;
        }
        let id = self.names.len() as u32;
        self.names.push(name.to_owned());
        self.name_ids.insert(name.to_owned(), id);
        id
    }

    /// Drops the batches before log position `first`.
    pub(crate) fn truncate_before(&mut self, first: u64) {
        while let Some(old) = self.items.pop_front_if(|item| item.position < first) {
            self.start += 1;
            self.positions.drop_oldest(&old.dot.stream);
            self.dropped.advance(old.dot.stream, old.dot.seq);
            self.copies.remove(&old.dot);
            self.tombstones.remove(&old.dot);
        }
        self.losses += 1;
    }

    /// Marks a stream prefix as delivered, because it was evicted or no peer retains it.
    pub(crate) fn skip(&mut self, prefix: &Dropped) {
        if !self.incarnations.contains(&prefix.stream) {
            self.incarnations.insert(prefix.stream, prefix.parent);
        }
        self.delivered.advance(prefix.stream, prefix.seq);
        self.dropped.advance(prefix.stream, prefix.seq);
        self.losses += 1;
    }

    /// Returns a counter that increases whenever events are evicted or skipped.
    pub(crate) fn losses(&self) -> u64 {
        self.losses
    }

    /// Returns whether any evicted event in `range` may have matched the filter.
    pub(crate) fn may_match(&self, range: &DotRange, Filter { topics, channels }: &Filter) -> bool {
        self.evicted.get(&range.stream).is_none_or(|evicted| {
            evicted.may_have(range.first, range.last, |label| label.matches(topics, channels))
        })
    }

    /// Returns the version vector of evicted and skipped events.
    pub(crate) fn dropped(&self) -> &VersionVector {
        &self.dropped
    }

    /// See [`Incarnations::seen`].
    pub(crate) fn seen(&self, cursor: &Cursor) -> VersionVector {
        self.incarnations.seen(cursor, self.delivered.horizon())
    }

    /// See [`Incarnations::unresolved`].
    pub(crate) fn unresolved(&self, cursor: &Cursor) -> Vec<(Slot, Entry)> {
        self.incarnations.unresolved(cursor, self.delivered.horizon())
    }

    /// Removes a cursor's expired and implied entries.
    pub(crate) fn compact(&self, cursor: &mut Cursor) {
        cursor.raise_horizon(self.delivered.horizon());
        self.incarnations.compact(cursor);
    }

    /// See [`Incarnations::missing`].
    pub(crate) fn missing(&self, cursor: &Cursor) -> Vec<(Slot, Entry)> {
        self.incarnations.missing(cursor, &self.delivered)
    }

    /// Expires the streams below `horizon`, which then count as delivered.
    pub(crate) fn raise_horizon(&mut self, horizon: u32) {
        self.delivered.raise_horizon(horizon);
        self.incarnations.expire(horizon);
        self.dropped.raise_horizon(horizon);
        self.evicted.retain(|stream, _| stream.incarnation.epoch >= horizon);
        self.copies.retain(|first, copies| {
            copies.retain(|copy| {
                copy.later.is_none_or(|dot| dot.stream.incarnation.epoch >= horizon)
            });
            first.stream.incarnation.epoch >= horizon && !copies.is_empty()
        });
    }

    /// Returns the event at an absolute index.
    pub(crate) fn item(&self, index: usize) -> Option<Item> {
        self.items.get(index.checked_sub(self.start)?)
    }

    /// Returns the index after the last event.
    pub(crate) fn end(&self) -> usize {
        self.start + self.items.len()
    }

    /// Returns the index of the first retained event.
    pub(crate) fn start(&self) -> usize {
        self.start
    }

    /// Returns the index of the first event not in `seen`, or the end of the log. `seen` must cover all
    /// dropped events. O(streams × log n).
    pub(crate) fn first_unseen(&self, seen: &VersionVector) -> usize {
        let unseen = self.delivered.missing_from(seen).into_iter();
        let firsts = unseen.map(|range| Dot { stream: range.stream, seq: range.first });
        let first = firsts.filter_map(|dot| self.positions.seek(&dot)).min();
        first.map_or(self.end(), |index| index as usize)
    }

    pub(crate) fn delivered(&self) -> &VersionVector {
        &self.delivered
    }

    /// Returns whether `item` matches `filter` and is not a duplicate.
    ///
    /// An event is a duplicate if another one with its key is addressed to this consumer, and either precedes it on
    /// this node or is in `seen`.
    pub(crate) fn should_deliver(
        &self,
        item: &Item,
        filter: &Filter,
        seen: &VersionVector,
    ) -> bool {
        let is_recipient = || match item.recipients {
            Recipients::All => true,
            Recipients::Channel(id) => self.admits(&filter.channels, id),
            Recipients::Names(id) => is_shared(self.name(id), &filter.channels),
        };
        let was_received = |Duplicate { later, names }: &Duplicate| {
            later.is_none_or(|dot| seen.contains(&dot))
                && is_shared(names.as_str(), &filter.channels)
        };
        !item.suppressed
            && (self.admits(&filter.topics, item.topic)
                || matches!(item.kind, Kind::Tombstone { .. }))
            && is_recipient()
            && !self.copies.get(&item.dot).is_some_and(|copies| copies.iter().any(was_received))
    }

    /// Returns the topic and the channel names of `item`, if only those names keep it from matching `filter`.
    pub(crate) fn withheld(&self, item: &Item, filter: &Filter) -> Option<(&str, &str)> {
        let Recipients::Names(names) = item.recipients else { return None };
        let (topic, names) = (self.name(item.topic), self.name(names));
        (self.admits(&filter.topics, item.topic) && !is_shared(names, &filter.channels))
            .then_some((topic, names))
    }

    fn admits(&self, allowed: &[String], id: u32) -> bool {
        allowed.is_empty() || allowed.iter().any(|name| name == self.name(id))
    }

    fn name(&self, id: u32) -> &str {
        self.names.get(id as usize).map_or("", String::as_str)
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        self.positions.check_invariants(self.start as u64..self.end() as u64, &self.delivered);
        assert!(self.delivered.dominates(&self.dropped), "a dropped event is not delivered");
        assert_eq!(self.names.len(), self.name_ids.len(), "interned names");
        for dot in self.tombstones.keys() {
            let item = self.positions.seek(dot).and_then(|index| self.item(index as usize));
            assert!(item.is_some_and(|item| item.dot == *dot), "tombstone {dot} is not in the log");
        }
    }
}

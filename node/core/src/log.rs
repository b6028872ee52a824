//! The node's causal local order of events, without payloads. Sessions iterate over it.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::cursor::{Entry, Slot};
use cairn_gossip::{
    BatchHeader, Cursor, Dot, DotRange, Dropped, EventKey, Evicted, Incarnations, Paged, Paging,
    PositionIndex, Stream, VersionVector, era, tombstone,
};
use serde::{Deserialize, Serialize};

/// One delivered event, as far as a session must know it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Item {
    /// Place of its batch in the local order.
    pub(crate) local: u64,
    /// Place in its batch.
    pub(crate) index: u32,
    pub(crate) dot: Dot,
    topic: u32,
    channel: Option<u32>,
    pub(crate) kind: Kind,
    /// By its publisher's clock.
    pub(crate) time_ms: u64,
    /// Its batch's [era].
    pub(crate) era: u64,
    /// Another copy of its key was delivered here before it.
    suppressed: bool,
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
    /// Whether a consumer may have received another copy elsewhere.
    pub(crate) fn has_key(&self) -> bool {
        matches!(self.kind, Kind::Keyed | Kind::Timer { .. })
    }

    /// The start of its age. A timer that fires late counts from its instant.
    pub(crate) fn occurred_ms(&self) -> u64 {
        match self.kind {
            Kind::Timer { instant_ms, .. } => instant_ms,
            _ => self.time_ms,
        }
    }
}

/// Which events a session wants. An empty list admits all.
#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) topics: Vec<String>,
    /// Events without a channel always pass.
    pub(crate) channels: Vec<String>,
}

/// Every delivered event in local order, with its topic and its channel.
#[derive(Debug)]
pub(crate) struct Log {
    /// Place of the first item.
    start: usize,
    items: Paged<Item>,
    places: PositionIndex,
    /// Everything that was ever in `items`, as a vector.
    delivered: VersionVector,
    pub(crate) lives: Incarnations,
    /// The names of topics and channels.
    names: Vec<String>,
    name_ids: BTreeMap<String, u32>,
    /// By event in `items` that won its key: the copies that were suppressed. Most have none, and no entry.
    copies: BTreeMap<Dot, Vec<Dot>>,
    /// Up to where events of streams are known and not here any more.
    gone: VersionVector,
    /// How often that changed.
    losses: u64,
    /// The replica's summaries of `gone`.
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
            places: PositionIndex::new(paging.clone()),
            delivered: VersionVector::new(),
            lives: Incarnations::default(),
            names: Vec::new(),
            name_ids: BTreeMap::new(),
            copies: BTreeMap::new(),
            gone: VersionVector::new(),
            losses: 0,
            evicted: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            running: BTreeSet::new(),
        }
    }

    /// Appends a batch. `first_copy` returns the event that won a key, if that is still in the log.
    /// `suppressed` has the replica's verdict on each event; for a recovered batch it is empty, and
    /// the first copy wins again. O(events × log n).
    pub(crate) fn push(
        &mut self,
        local: u64,
        header: &BatchHeader,
        suppressed: &[bool],
        first_copy: impl Fn(&EventKey) -> Option<Dot>,
    ) {
        let BatchHeader { stream, first_seq, .. } = *header;
        // A batch that expired while it was written keeps its place, and counts as seen.
        if first_seq == 1 && stream.incarnation.epoch >= self.delivered.horizon() {
            self.lives.insert(stream, header.parent);
        }
        let mut keys = header.keys.iter().peekable();
        for (index, event) in (0_u32..).zip(&header.events) {
            let dot = Dot { stream, seq: first_seq.saturating_add(u64::from(index)) };
            let key = keys.next_if(|(at, _)| *at == index).map(|(_, key)| key);
            let is_copy = || key.is_some_and(|key| first_copy(key) != Some(dot));
            let suppressed = suppressed.get(index as usize).copied().unwrap_or_else(is_copy);
            if let Some(first) = key.filter(|_| suppressed).and_then(&first_copy) {
                self.add_copy(first, dot);
            }
            let mut channel = event.channel.as_deref();
            let kind = match key.zip(channel) {
                Some((key, name)) if key.is_timer_of(name) => {
                    Kind::Timer { instant_ms: key.n, may_repeat: event.may_repeat }
                }
                Some((key, name)) if let Some((of, lost)) = tombstone::parse(name, key) => {
                    channel = Some(of);
                    self.tombstones.insert(dot, lost);
                    Kind::Tombstone { instant_ms: key.n }
                }
                _ => key.map_or(Kind::Plain, |_| Kind::Keyed),
            };
            let (topic, channel) = (self.name_id(&event.topic), channel.map(|it| self.name_id(it)));
            let (time_ms, era) = (event.time_ms, era::of(header.lamport));
            self.places.push(dot, self.end() as u64);
            self.items.push(Item {
                local,
                index,
                dot,
                topic,
                channel,
                kind,
                time_ms,
                era,
                suppressed,
            });
            self.delivered.advance(stream, dot.seq);
        }
    }

    /// A consumer that has seen `copy` must not receive `first`.
    pub(crate) fn add_copy(&mut self, first: Dot, copy: Dot) {
        self.copies.entry(first).or_default().push(copy);
    }

    /// The event that a tombstone reports, unless it has arrived after all.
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

    /// Drops the batches before place `first` of the local order.
    pub(crate) fn forget(&mut self, first: u64) {
        while let Some(old) = self.items.pop_front_if(|item| item.local < first) {
            self.start += 1;
            self.places.drop_oldest(&old.dot.stream);
            self.gone.advance(old.dot.stream, old.dot.seq);
            self.copies.remove(&old.dot);
            self.tombstones.remove(&old.dot);
        }
        self.losses += 1;
    }

    /// Events that are not here count as delivered: they were dropped, or nobody has them.
    pub(crate) fn skip(&mut self, life: &Dropped) {
        if !self.lives.contains(&life.stream) {
            self.lives.insert(life.stream, life.parent);
        }
        self.delivered.advance(life.stream, life.seq);
        self.gone.advance(life.stream, life.seq);
        self.losses += 1;
    }

    /// How often something was dropped, or was not to be had.
    pub(crate) fn losses(&self) -> u64 {
        self.losses
    }

    /// Whether one of these evicted events may have matched a filter.
    pub(crate) fn may_match(&self, range: &DotRange, Filter { topics, channels }: &Filter) -> bool {
        self.evicted.get(&range.stream).is_none_or(|evicted| {
            evicted.may_have(range.first, range.last, |label| label.matches(topics, channels))
        })
    }

    /// What is known and not here any more, as a vector.
    pub(crate) fn gone(&self) -> &VersionVector {
        &self.gone
    }

    /// See [`Incarnations::seen`].
    pub(crate) fn seen(&self, cursor: &Cursor) -> VersionVector {
        self.lives.seen(cursor, self.delivered.horizon())
    }

    /// See [`Incarnations::unresolved`].
    pub(crate) fn unresolved(&self, cursor: &Cursor) -> Vec<(Slot, Entry)> {
        self.lives.unresolved(cursor, self.delivered.horizon())
    }

    /// Removes a cursor's expired and implied entries.
    pub(crate) fn compact(&self, cursor: &mut Cursor) {
        cursor.raise_horizon(self.delivered.horizon());
        self.lives.compact(cursor);
    }

    /// See [`Incarnations::missing`].
    pub(crate) fn lacking(&self, cursor: &Cursor) -> Vec<(Slot, Entry)> {
        self.lives.missing(cursor, &self.delivered)
    }

    /// Lives of epochs below `floor` are forgotten; all of them count as delivered.
    pub(crate) fn raise(&mut self, floor: u32) {
        self.delivered.raise_horizon(floor);
        self.lives.expire(floor);
        self.gone.raise_horizon(floor);
        self.evicted.retain(|stream, _| stream.incarnation.epoch >= floor);
        self.copies.retain(|first, copies| {
            copies.retain(|dot| dot.stream.incarnation.epoch >= floor);
            first.stream.incarnation.epoch >= floor && !copies.is_empty()
        });
    }

    /// The event at a place in the order.
    pub(crate) fn item(&self, position: usize) -> Option<Item> {
        self.items.get(position.checked_sub(self.start)?)
    }

    /// The place after the last.
    pub(crate) fn end(&self) -> usize {
        self.start + self.items.len()
    }

    /// The first place that is not forgotten.
    pub(crate) fn start(&self) -> usize {
        self.start
    }

    /// The place of the first event that is not in `seen`, which has all that is gone; the end when
    /// there is none. O(streams × log n).
    pub(crate) fn first_unseen(&self, seen: &VersionVector) -> usize {
        let unseen = self.delivered.missing_from(seen).into_iter();
        let firsts = unseen.map(|range| Dot { stream: range.stream, seq: range.first });
        let first = firsts.filter_map(|dot| self.places.seek(&dot)).min();
        first.map_or(self.end(), |position| position as usize)
    }

    /// Everything in the order, as a vector.
    pub(crate) fn delivered(&self) -> &VersionVector {
        &self.delivered
    }

    /// Whether a consumer that has seen `seen` is given this event.
    ///
    /// Not when another copy of its key won here, nor when the consumer has seen another copy
    /// elsewhere: then `seen` holds that copy's dot.
    pub(crate) fn concerns(&self, item: &Item, filter: &Filter, seen: &VersionVector) -> bool {
        let admits = |wanted: &[String], id: u32| {
            wanted.is_empty()
                || self.names.get(id as usize).is_none_or(|name| wanted.contains(name))
        };
        !item.suppressed
            && (admits(&filter.topics, item.topic) || matches!(item.kind, Kind::Tombstone { .. }))
            && item.channel.is_none_or(|channel| admits(&filter.channels, channel))
            && !self
                .copies
                .get(&item.dot)
                .is_some_and(|copies| copies.iter().any(|copy| seen.contains(copy)))
    }
}

//! The node's causal local order of events, without payloads. Sessions iterate over it.

use std::collections::BTreeMap;

use cairn_gossip::{
    Batch, BatchHeader, Cursor, Dot, Dropped, EventKey, Lives, Paged, Paging, Places, VersionVector,
};
use serde::{Deserialize, Serialize};

use crate::output::Gap;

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
    has_key: bool,
    /// Another copy of its key was delivered here before it.
    suppressed: bool,
}

impl Item {
    /// Whether somebody may have published the same elsewhere, under its key.
    pub(crate) fn may_have_copies(&self) -> bool {
        self.has_key && !self.suppressed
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
    places: Places,
    /// Everything that was ever in `items`, as a vector.
    delivered: VersionVector,
    pub(crate) lives: Lives,
    /// The names of topics and channels.
    names: Vec<String>,
    name_ids: BTreeMap<String, u32>,
    /// By event in `items` that won its key: the copies that were suppressed. Most have none, and no entry.
    copies: BTreeMap<Dot, Vec<Dot>>,
    /// Up to where events of streams are known and not here any more.
    gone: VersionVector,
    /// How often that changed.
    losses: u64,
}

impl Log {
    pub(crate) fn new(paging: &Paging) -> Log {
        Log {
            start: 0,
            items: Paged::new(paging.clone()),
            places: Places::new(paging.clone()),
            delivered: VersionVector::new(),
            lives: Lives::default(),
            names: Vec::new(),
            name_ids: BTreeMap::new(),
            copies: BTreeMap::new(),
            gone: VersionVector::new(),
            losses: 0,
        }
    }

    /// Adds a batch at the end of the order. `suppressed` tells, event by event, whether another
    /// copy of its key came first, and `first_copy` which one. O(events × log n).
    pub(crate) fn push(
        &mut self,
        local: u64,
        batch: &Batch,
        suppressed: &[bool],
        first_copy: impl Fn(&EventKey) -> Option<Dot>,
    ) {
        // Forgotten while it was written: it keeps its place and counts as seen.
        let is_old = batch.stream.life.epoch < self.delivered.floor();
        if batch.first_seq == 1 && !is_old {
            self.lives.began(batch.stream, batch.parent());
        }
        for (index, event) in batch.events.iter().enumerate() {
            let item = Item {
                local,
                index: index as u32,
                dot: batch.dot(index),
                topic: self.name_id(&event.topic),
                channel: event.routing.channel.as_ref().map(|channel| self.name_id(channel)),
                has_key: event.key.is_some() && !is_old,
                suppressed: suppressed.get(index).copied().unwrap_or(false),
            };
            let key = (item.has_key && item.suppressed).then(|| event.scoped_key()).flatten();
            self.append(item, key.and_then(|key| first_copy(&key)));
        }
    }

    /// Adds a batch that was delivered before a restart. The order is the same, so the same copy
    /// of a key wins: the first.
    pub(crate) fn push_header(
        &mut self,
        local: u64,
        header: &BatchHeader,
        first_copy: impl Fn(&EventKey) -> Option<Dot>,
    ) {
        if header.first_seq == 1 {
            self.lives.began(header.stream, header.parent);
        }
        let (mut keys, mut channels) =
            (header.keys.iter().peekable(), header.channels.iter().peekable());
        for (index, topic) in (0_u32..).zip(&header.topics) {
            let dot = Dot {
                stream: header.stream,
                seq: header.first_seq.saturating_add(u64::from(index)),
            };
            let first = keys.next_if(|(at, _)| *at == index).map(|(_, key)| first_copy(key));
            let item = Item {
                local,
                index,
                dot,
                topic: self.name_id(topic),
                channel: channels
                    .next_if(|(at, _)| *at == index)
                    .map(|(_, name)| self.name_id(name)),
                has_key: first.is_some(),
                suppressed: first.is_some_and(|first| first != Some(dot)),
            };
            self.append(item, first.flatten());
        }
    }

    fn append(&mut self, item: Item, first_copy: Option<Dot>) {
        if let Some(first) = first_copy.filter(|_| item.suppressed) {
            self.copies.entry(first).or_default().push(item.dot);
        }
        self.places.push(item.dot, self.end() as u64);
        self.items.push(item);
        self.delivered.advance(item.dot.stream, item.dot.seq);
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
        }
        self.losses += 1;
    }

    /// Events that are not here count as delivered: they were dropped, or nobody has them.
    pub(crate) fn skip(&mut self, life: &Dropped) {
        if !self.lives.knows(&life.stream) {
            self.lives.began(life.stream, life.parent);
        }
        self.delivered.advance(life.stream, life.seq);
        self.gone.advance(life.stream, life.seq);
        self.losses += 1;
    }

    /// How often something was dropped, or was not to be had.
    pub(crate) fn losses(&self) -> u64 {
        self.losses
    }

    /// What a consumer that comes back with `cursor`, and has seen `seen`, is never given.
    pub(crate) fn missed(&self, cursor: &Cursor, seen: &VersionVector) -> Option<Gap> {
        let ranges = self.gone.missing_from(seen);
        let events = ranges.iter().map(|range| range.last - range.first + 1);
        match events.fold(0, u64::saturating_add) {
            0 => cursor.is_older_than(self.delivered.floor()).then_some(Gap { events: None }),
            events => Some(Gap { events: Some(events) }),
        }
    }

    /// What is known and not here any more, as a vector.
    pub(crate) fn gone(&self) -> &VersionVector {
        &self.gone
    }

    /// What a cursor has seen, once everything that it names has begun here.
    pub(crate) fn seen(&self, cursor: &Cursor) -> Result<VersionVector, usize> {
        self.lives.seen(cursor, self.delivered.floor())
    }

    /// The entries of a cursor whose lives have not begun here and are not named.
    pub(crate) fn unknown(&self, cursor: &Cursor) -> Vec<((u32, u64), u64)> {
        self.lives.unknown(cursor, self.delivered.floor())
    }

    /// The entries of a cursor that stand for more than is here.
    pub(crate) fn lacking(&self, cursor: &Cursor) -> Vec<((u32, u64), u64)> {
        self.lives.lacking(cursor, &self.delivered)
    }

    /// Lives of epochs below `floor` are forgotten; all of them count as delivered.
    pub(crate) fn raise(&mut self, floor: u32) {
        self.delivered.raise(floor);
        self.lives.forget(floor);
        self.gone.raise(floor);
        self.copies.retain(|first, copies| {
            copies.retain(|dot| dot.stream.life.epoch >= floor);
            first.stream.life.epoch >= floor && !copies.is_empty()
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
            && admits(&filter.topics, item.topic)
            && item.channel.is_none_or(|channel| admits(&filter.channels, channel))
            && !self
                .copies
                .get(&item.dot)
                .is_some_and(|copies| copies.iter().any(|copy| seen.contains(copy)))
    }
}

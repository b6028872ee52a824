//! The node's causal local order of events, without payloads. Sessions iterate over it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
    key: Option<u32>,
    /// Another copy of its key was delivered here before it.
    suppressed: bool,
}

impl Item {
    /// Whether somebody may have published the same elsewhere, under its key.
    pub(crate) fn may_have_copies(&self) -> bool {
        self.key.is_some() && !self.suppressed
    }
}

/// Every delivered event in local order, its topic and its key.
#[derive(Debug)]
pub(crate) struct Log {
    /// Place of the first item.
    start: usize,
    items: Paged<Item>,
    places: Places,
    /// Everything that was ever in `items`, as a vector.
    delivered: VersionVector,
    pub(crate) lives: Lives,
    topics: Vec<String>,
    topic_ids: BTreeMap<String, u32>,
    key_ids: BTreeMap<Arc<EventKey>, u32>,
    /// By key: what it is, and every copy in `items`.
    copies: BTreeMap<u32, (Arc<EventKey>, Vec<Dot>)>,
    /// How many keys there ever were.
    keys: u32,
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
            topics: Vec::new(),
            topic_ids: BTreeMap::new(),
            key_ids: BTreeMap::new(),
            copies: BTreeMap::new(),
            keys: 0,
            gone: VersionVector::new(),
            losses: 0,
        }
    }

    /// Adds a batch at the end of the order. `suppressed` tells, event by event, whether another
    /// copy of its key came first. O(events × log n).
    pub(crate) fn push(&mut self, local: u64, batch: &Batch, suppressed: &[bool]) {
        // Forgotten while it was written: it keeps its place and counts as seen.
        let is_old = batch.stream.life.epoch < self.delivered.floor();
        if batch.first_seq == 1 && !is_old {
            self.lives.began(batch.stream, batch.parent());
        }
        for (index, event) in batch.events.iter().enumerate() {
            let dot = batch.dot(index);
            let topic = self.topic_id(&event.topic);
            let key = event.key.as_ref().filter(|_| !is_old).map(|key| self.copy(key, dot));
            self.append(Item {
                local,
                index: index as u32,
                dot,
                topic,
                key,
                suppressed: suppressed.get(index).copied().unwrap_or(false),
            });
        }
    }

    /// Adds a batch that was delivered before a restart. The order is the same, so the same copy
    /// of a key wins: the first. `known` are the keys before it.
    pub(crate) fn push_header(
        &mut self,
        local: u64,
        header: &BatchHeader,
        known: &mut BTreeSet<EventKey>,
    ) {
        if header.first_seq == 1 {
            self.lives.began(header.stream, header.parent);
        }
        let mut keys = header.keys.iter().peekable();
        for (index, topic) in (0_u32..).zip(&header.topics) {
            let dot = Dot {
                stream: header.stream,
                seq: header.first_seq.saturating_add(u64::from(index)),
            };
            let key = keys.next_if(|(at, _)| *at == index).map(|(_, key)| key);
            let suppressed = key.is_some_and(|key| !known.insert(key.clone()));
            let item = Item {
                local,
                index,
                dot,
                topic: self.topic_id(topic),
                key: key.map(|key| self.copy(key, dot)),
                suppressed,
            };
            self.append(item);
        }
    }

    fn append(&mut self, item: Item) {
        self.places.push(item.dot, self.end() as u64);
        self.items.push(item);
        self.delivered.advance(item.dot.stream, item.dot.seq);
    }

    fn topic_id(&mut self, topic: &str) -> u32 {
        if let Some(id) = self.topic_ids.get(topic) {
            return *id;
        }
        let id = self.topics.len() as u32;
        self.topics.push(topic.to_owned());
        self.topic_ids.insert(topic.to_owned(), id);
        id
    }

    fn copy(&mut self, key: &EventKey, dot: Dot) -> u32 {
        if let Some((id, (_, dots))) =
            self.key_ids.get(key).and_then(|id| Some((*id, self.copies.get_mut(id)?)))
        {
            dots.push(dot);
            return id;
        }
        self.keys = self.keys.wrapping_add(1);
        let key = Arc::new(key.clone());
        self.key_ids.insert(key.clone(), self.keys);
        self.copies.insert(self.keys, (key, vec![dot]));
        self.keys
    }

    /// Drops the batches before place `first` of the local order.
    pub(crate) fn forget(&mut self, first: u64) {
        while let Some(old) = self.items.pop_front_if(|item| item.local < first) {
            self.start += 1;
            self.places.drop_oldest(&old.dot.stream);
            self.gone.advance(old.dot.stream, old.dot.seq);
            old.key.into_iter().for_each(|key| self.forget_copy(key, &old.dot));
        }
        self.losses += 1;
    }

    fn forget_copy(&mut self, id: u32, dot: &Dot) {
        let Some((key, dots)) = self.copies.get_mut(&id) else { return };
        dots.retain(|copy| copy != dot);
        if dots.is_empty() {
            self.key_ids.remove(key);
            self.copies.remove(&id);
        }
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

    /// Lives of epochs below `floor` are forgotten; all of them count as delivered.
    pub(crate) fn raise(&mut self, floor: u32) {
        self.delivered.raise(floor);
        self.lives.forget(floor);
        self.gone.raise(floor);
        self.copies.retain(|_, (_, dots)| {
            dots.retain(|dot| dot.stream.life.epoch >= floor);
            !dots.is_empty()
        });
        let copies = &self.copies;
        self.key_ids.retain(|_, id| copies.contains_key(id));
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

    /// Whether a consumer that has seen `seen` and asked for `topics` is given this event.
    ///
    /// Not when another copy of its key won here, nor when the consumer has seen another copy
    /// elsewhere: then `seen` holds that copy's dot.
    pub(crate) fn concerns(&self, item: &Item, topics: &[String], seen: &VersionVector) -> bool {
        if item.suppressed {
            return false;
        }
        if !topics.is_empty()
            && let Some(topic) = self.topics.get(item.topic as usize)
            && !topics.contains(topic)
        {
            return false;
        }
        let copies = item.key.and_then(|key| self.copies.get(&key));
        !copies.is_some_and(|(_, copies)| {
            copies.iter().any(|copy| *copy != item.dot && seen.contains(copy))
        })
    }
}

//! The log's deduplication keys, and the metadata that it retains for evicted events.

use serde::{Deserialize, Serialize};

use super::Log;
use crate::causality::vector::DotRange;
use crate::events::key_download::Received;
use crate::events::keys::{FirstCopy, NOT_IN_LOG};
use crate::events::name_table::NamesId;
use crate::interface::output::Repeat;
use crate::records::channel_names::{ChannelNames, KeyNames};
use crate::records::dropped::DroppedKeys;
use crate::records::event::EventKey;
use crate::records::evicted::{
    EvictedPage, FetchedKeys, KEY_BYTES, Label, PAGE_KEYS_MAX, PageNames, REQUEST_STREAMS_MAX,
};
use crate::records::header::{BatchHeader, EventHeader};
use crate::records::keys::{KeyDigest, KeyKind};
use crate::types::id::{Dot, Stream};
use crate::types::paged::Swapped;

/// Consecutive events of one batch that have the same label and channel names.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LabelRun {
    pub(super) position: u64,
    pub(super) label: Label,
    pub(super) names: NamesId,
    pub(super) count: u32,
}

/// The duplicates in a batch. See [`Output::Delivered`](crate::Output::Delivered).
#[derive(Debug)]
pub(crate) struct Duplicates {
    pub(crate) suppressed: Vec<bool>,
    pub(crate) repeats: Vec<Repeat>,
}

impl Log {
    pub(super) fn index_labels(&mut self, position: u64, header: &BatchHeader) {
        let evicted = || self.evicted.get(&header.stream).cloned().unwrap_or_default();
        let summary = self.summaries.entry(header.stream).or_insert_with(evicted);
        let mut first = header.first_seq;
        let is_alike = |a: &EventHeader, b: &EventHeader| {
            (&a.topic, &a.channel, &a.names) == (&b.topic, &b.channel, &b.names)
        };
        for run in header.events.chunk_by(is_alike) {
            let EventHeader { topic, channel, names, .. } = &run[0];
            let (label, count) = (Label::new(topic, channel.as_deref()), run.len() as u32);
            summary.record(label, names, first, first + u64::from(count) - 1);
            let names = self.keys.names.intern(names);
            self.labels.push(LabelRun { position, label, names, count });
            first += u64::from(count);
        }
    }

    /// Records the keys of the batch that starts at `first`. Returns the uses of known keys, each with the event's
    /// index in the batch and an earlier copy.
    pub(super) fn index_keys<'a>(
        &mut self,
        (position, first): (u64, Dot),
        keys: &[(u32, EventKey)],
        names: impl Fn(u32) -> &'a ChannelNames,
        idempotency: &[(u32, KeyDigest)],
    ) -> Vec<(u32, FirstCopy)> {
        let dot = |index: u32| Dot { seq: first.seq + u64::from(index), ..first };
        // Idempotency keys are scoped to the agent that accepted the event.
        if self.own.contains(&first.stream.origin) {
            for (index, key) in idempotency {
                self.keys.insert_published(*key, dot(*index), position);
            }
        }
        let mut repeats = Vec::new();
        for &(index, ref key) in keys {
            let earlier =
                self.keys.insert(key.index_key(), names(index), dot(index), (position, index));
            repeats.extend(earlier.into_iter().map(|first| (index, first)));
        }
        repeats
    }

    /// Records the keys of a batch that is appended, and finds its duplicates.
    pub(super) fn deduplicate(&mut self, position: u64, header: &BatchHeader) -> Duplicates {
        let first = (position, Dot { stream: header.stream, seq: header.first_seq });
        let all = ChannelNames::ALL;
        let names = |index: u32| header.events.get(index as usize).map_or(&all, |one| &one.names);
        let (mut suppressed, mut repeats) = (vec![false; header.count as usize], Vec::new());
        for (index, first) in self.index_keys(first, &header.keys, names, &header.idempotency) {
            let earlier = self.keys.names.get(first.names).clone();
            suppressed[index as usize] |= earlier.covers(names(index));
            repeats.push(Repeat { index, first: self.dot_of(first), names: earlier });
        }
        Duplicates { suppressed, repeats }
    }

    /// Restores the keys of an evicted batch. Call it before appending the retained ones.
    pub(crate) fn restore_keys(&mut self, position: u64, batch: &DroppedKeys) {
        let first = Dot { stream: batch.stream, seq: batch.first_seq };
        let names = |index| batch.names.get(first.seq + u64::from(index));
        self.index_keys((position, first), &batch.keys, names, &batch.idempotency);
    }

    /// Indexes keys from a peer. Returns each retained event that has one of them, with the evicted event and its
    /// channel names.
    pub(crate) fn index_fetched(
        &mut self,
        fetched: &Swapped<FetchedKeys>,
    ) -> Vec<(Dot, Dot, ChannelNames)> {
        let Some(FetchedKeys { kind, position, stream, keys, names }) = fetched.read() else {
            return Vec::new();
        };
        let mut copies = Vec::new();
        for (seq, key) in keys {
            let (dot, names) = (Dot { stream, seq }, names.get(seq));
            let earlier = self.keys.insert((kind, key), names, dot, (position, NOT_IN_LOG));
            let retained = earlier.into_iter().filter_map(|first| self.dot_of(first));
            copies.extend(retained.map(|first| (first, dot, names.clone())));
        }
        copies
    }

    /// Stores the summary of a gap, if a peer supplied one. Returns the keys to persist and index.
    pub(crate) fn record_gap(
        &mut self,
        DotRange { stream, first, last }: DotRange,
        received: Option<Received>,
    ) -> Vec<Swapped<FetchedKeys>> {
        let position = self.next_position();
        let ours = self.evicted.entry(stream).or_default();
        ours.keys_missing |= received.as_ref().is_none_or(|received| received.through < last);
        let Some(Received { pages, mut summary, .. }) = received else { return Vec::new() };
        summary.keys_missing |= ours.keys_missing;
        *ours = summary;
        let mut rows = Vec::new();
        for kind in [KeyKind::Event, KeyKind::Forwarded] {
            let read = pages.iter().filter_map(Swapped::read).flat_map(|(keys, names)| {
                let inside = keys.into_iter().filter(move |(seq, key_kind, _)| {
                    *key_kind == kind && (first..=last).contains(seq)
                });
                inside.map(move |(seq, _, key)| (seq, key, names.get(seq).clone()))
            });
            let mut inside = read.peekable();
            while inside.peek().is_some() {
                let (mut keys, mut names) = (Vec::new(), KeyNames::default());
                for (seq, key, key_names) in inside.by_ref().take(PAGE_KEYS_MAX) {
                    keys.push((seq, key));
                    if kind == KeyKind::Event {
                        names.push(seq, &key_names);
                    }
                }
                rows.push(self.paging().store(&FetchedKeys {
                    kind,
                    position,
                    stream,
                    keys,
                    names,
                }));
            }
        }
        rows
    }

    /// Returns up to a frame of keys and labels of the evicted events after each `requested` dot. For a peer that
    /// is [skipping](crate::events::skip), they include the retained events.
    pub(crate) fn evicted_pages(
        &mut self,
        requested: &[Dot],
        is_skipping: bool,
    ) -> Vec<EvictedPage> {
        let (mut pages, mut budget) = (Vec::new(), PAGE_KEYS_MAX);
        let unexpired = requested
            .iter()
            .filter(|after| after.stream.incarnation.epoch >= self.dropped.horizon());
        for &after in unexpired.take(REQUEST_STREAMS_MAX) {
            let evicted = self.evicted.get(&after.stream);
            let whole = self.summaries.get(&after.stream).filter(|_| is_skipping);
            let mut summary = whole.or(evicted).cloned().unwrap_or_default();
            summary.keys_missing |= evicted.is_some_and(|evicted| evicted.keys_missing);
            let Some(capacity @ 1..) = budget.checked_sub(summary.weight()) else { break };
            let last = if is_skipping { &self.vector } else { &self.dropped }.get(&after.stream);
            let mut names =
                PageNames { keys: KeyNames::default(), summary: summary.by_name.take() };
            let mut keys = Vec::new();
            budget = capacity;
            let listed = self.keys.list_after(after, capacity).into_iter();
            for (seq, kind, key, id) in listed.take_while(|(seq, ..)| *seq <= last) {
                let key_names = self.keys.names.get(id);
                if kind == KeyKind::Event && names.keys.starts_run(key_names) {
                    names.keys.push(seq, key_names);
                    // The last key may exceed the budget, by less than the rest of a frame.
                    budget = budget.saturating_sub(1 + key_names.as_str().len() / KEY_BYTES);
                }
                keys.push((seq, kind, key));
                budget = budget.saturating_sub(1);
                if budget == 0 {
                    break;
                }
            }
            let through = keys.last().filter(|_| budget == 0).map_or(last, |(seq, ..)| *seq);
            pages.push(EvictedPage { after, through, keys, summary, names });
        }
        pages
    }

    /// Displaces the oldest keys beyond the limit. Returns the streams whose summaries changed.
    pub(crate) fn limit_keys(&mut self, keys_max: usize) -> Vec<Stream> {
        let mut streams = self.keys.limit(keys_max);
        streams.retain(|stream| {
            !std::mem::replace(&mut self.evicted.entry(*stream).or_default().keys_missing, true)
        });
        streams
    }

    /// Returns the highest-priority key kind whose index is incomplete, and the log position from which it is
    /// complete.
    pub(crate) fn missing_keys(&self) -> Option<(KeyKind, u64)> {
        KeyKind::ALL.into_iter().find_map(|kind| {
            let has_holes =
                kind == KeyKind::Event && self.evicted.values().any(|one| one.keys_missing);
            let from = self.keys.complete_from(kind).or(has_holes.then_some(0))?;
            Some((kind, from.max(self.first)))
        })
    }

    /// Whether an event with this key was delivered, in the log or not.
    pub(crate) fn contains_key(&self, key: &EventKey) -> bool {
        self.keys.first(key.index_key()).is_some()
    }

    /// Returns the first event with this key, if it is still in the log.
    pub(crate) fn first_copy(&self, key: &EventKey) -> Option<Dot> {
        self.dot_of(self.keys.first(key.index_key())?)
    }

    fn dot_of(&self, first: FirstCopy) -> Option<Dot> {
        let batch = self.entry(first.position).filter(|_| first.index != NOT_IN_LOG)?;
        Some(Dot { stream: batch.stream, seq: batch.first_seq + u64::from(first.index) })
    }
}

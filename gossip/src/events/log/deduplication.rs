//! The log's deduplication keys, and the metadata that it retains for evicted events.

use serde::{Deserialize, Serialize};

use super::Log;
use crate::causality::vector::DotRange;
use crate::events::key_download::Received;
use crate::events::keys::{FirstCopy, NOT_IN_LOG};
use crate::records::dropped::DroppedKeys;
use crate::records::event::EventKey;
use crate::records::evicted::{
    EvictedPage, FetchedKeys, Label, PAGE_KEYS_MAX, REQUEST_STREAMS_MAX,
};
use crate::records::header::BatchHeader;
use crate::records::keys::{KeyDigest, KeyKind};
use crate::types::id::{Dot, Stream};
use crate::types::paged::Swapped;

/// Consecutive events of one batch that have the same label.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LabelRun {
    pub(super) position: u64,
    pub(super) label: Label,
    pub(super) count: u32,
}

impl Log {
    pub(super) fn index_labels(&mut self, position: u64, header: &BatchHeader) {
        let labels: Vec<Label> = header
            .events
            .iter()
            .map(|one| Label::new(&one.topic, one.channel.as_deref()))
            .collect();
        let evicted = || self.evicted.get(&header.stream).cloned().unwrap_or_default();
        let summary = self.summaries.entry(header.stream).or_insert_with(evicted);
        let mut first = header.first_seq;
        for run in labels.chunk_by(PartialEq::eq) {
            let (label, count) = (run[0], run.len() as u32);
            summary.record(label, first, first + u64::from(count) - 1);
            self.labels.push(LabelRun { position, label, count });
            first += u64::from(count);
        }
    }

    /// Records the keys of the batch that starts at `first`. Returns the indexes of the events whose
    /// keys were in use.
    pub(super) fn index_keys(
        &mut self,
        (position, first): (u64, Dot),
        keys: &[(u32, EventKey)],
        idempotency: &[(u32, KeyDigest)],
    ) -> Vec<u32> {
        let dot = |index: u32| Dot { seq: first.seq + u64::from(index), ..first };
        // Idempotency keys are scoped to the agent that accepted the event.
        if self.own.contains(&first.stream.origin) {
            for (index, key) in idempotency {
                self.keys.insert_published(*key, dot(*index), position);
            }
        }
        let copies = keys.iter().filter_map(|(index, key)| {
            self.keys.insert(key.index_key(), dot(*index), (position, *index)).map(|_| *index)
        });
        copies.collect()
    }

    /// Restores the keys of an evicted batch. Call it before appending the retained ones.
    pub(crate) fn restore_keys(&mut self, position: u64, batch: &DroppedKeys) {
        let first = Dot { stream: batch.stream, seq: batch.first_seq };
        self.index_keys((position, first), &batch.keys, &batch.idempotency);
    }

    /// Indexes keys from a peer. Returns pairs of a retained event and an evicted one with its key.
    pub(crate) fn index_fetched(&mut self, fetched: &Swapped<FetchedKeys>) -> Vec<(Dot, Dot)> {
        let Some(FetchedKeys { kind, position, stream, keys }) = fetched.read() else {
            return Vec::new();
        };
        let copies = keys.into_iter().filter_map(|(seq, key)| {
            let dot = Dot { stream, seq };
            let first = self.keys.insert((kind, key), dot, (position, NOT_IN_LOG))?;
            Some((self.dot_of(first)?, dot))
        });
        copies.collect()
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
            let mut inside = (pages.iter().filter_map(Swapped::read).flatten())
                .filter(|(seq, key_kind, _)| *key_kind == kind && (first..=last).contains(seq))
                .map(|(seq, _, key)| (seq, key))
                .peekable();
            while inside.peek().is_some() {
                let keys = inside.by_ref().take(PAGE_KEYS_MAX).collect();
                rows.push(self.paging().store(&FetchedKeys { kind, position, stream, keys }));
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
            let mut keys = self.keys.list_after(after, capacity);
            keys.retain(|(seq, ..)| *seq <= last);
            budget = capacity - keys.len();
            let through = keys.last().filter(|_| budget == 0).map_or(last, |(seq, ..)| *seq);
            pages.push(EvictedPage { after, through, keys, summary });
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

//! A buffer for batches that arrived before their causal dependencies.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::causality::vector::{STREAMS_MAX, VersionVector};
use crate::events::journal::Ready;
use crate::types::id::{Dot, Stream};

/// A batch's stream and the sequence number of its first event.
type BatchId = (Stream, u64);

/// A reorder buffer, bounded by count and bytes. A full buffer cannot stall delivery, because anti-entropy
/// repairs in causal order and needs no buffering.
///
/// Each batch waits for one missing event and is rechecked only when that event arrives, so a chain of n
/// batches costs n checks.
#[derive(Debug, Default)]
pub(crate) struct Window {
    streams: BTreeMap<Stream, BTreeMap<u64, Ready>>,
    /// For each awaited stream, the blocked batches and the sequence numbers that they need.
    awaited: BTreeMap<Stream, BTreeMap<BatchId, u64>>,
    /// Streams that have advanced since they were last checked.
    advanced: Vec<Stream>,
    /// Batches whose dependencies are all staged.
    unblocked: Vec<BatchId>,
    count: usize,
    bytes: usize,
}

impl Window {
    /// Buffers a batch until its dependencies arrive. Drops it and returns false if the buffer is full.
    pub(crate) fn insert(
        &mut self,
        ready: Ready,
        staged: &VersionVector,
        (count_max, bytes_max): (usize, usize),
    ) -> bool {
        let bytes = ready.signed.body.len();
        if self.count >= count_max || self.bytes + bytes > bytes_max {
            return false;
        }
        let id = (ready.batch.stream, ready.batch.first_seq);
        let missing = first_missing(&ready, staged);
        self.count += 1;
        self.bytes += bytes;
        if let Some(previous) = self.streams.entry(id.0).or_default().insert(id.1, ready) {
            self.release_capacity(&previous);
        }
        self.wait(id, missing);
        true
    }

    fn wait(&mut self, id: BatchId, missing: Option<Dot>) {
        match missing {
            Some(dot) => {
                self.awaited.entry(dot.stream).or_default().insert(id, dot.seq);
            }
            None => self.unblocked.push(id),
        }
    }

    /// Returns the digest of the buffered batch that starts at `first_seq`.
    pub(crate) fn digest_at(&self, stream: Stream, first_seq: u64) -> Option<Digest> {
        Some(self.streams.get(&stream)?.get(&first_seq)?.header.digest)
    }

    pub(crate) fn on_advanced(&mut self, stream: Stream) {
        if self.count > 0 {
            self.advanced.push(stream);
        }
    }

    /// Schedules a recheck of the streams below `horizon`.
    pub(crate) fn expire(&mut self, horizon: u32) {
        let streams = self.awaited.keys().chain(self.streams.keys());
        self.advanced.extend(streams.filter(|stream| stream.incarnation.epoch < horizon));
    }

    /// Returns the next unblocked batch, which the caller must stage. Drops batches that `staged` already
    /// covers or that would exceed the stream limit.
    pub(crate) fn release(&mut self, staged: &VersionVector) -> Option<Ready> {
        loop {
            if let Some((stream, first_seq)) = self.unblocked.pop() {
                let Some(ready) = self.take((stream, first_seq)) else { continue };
                let next = staged.get(&stream).saturating_add(1);
                if first_seq == next && (next > 1 || staged.len() < STREAMS_MAX) {
                    self.on_advanced(stream);
                    return Some(ready);
                }
                continue;
            }
            let stream = self.advanced.pop()?;
            self.recheck(stream, staged);
        }
    }

    /// Rechecks the batches blocked on `stream`, and drops the stream's obsolete batches.
    fn recheck(&mut self, stream: Stream, staged: &VersionVector) {
        let reached = staged.get(&stream);
        let covered =
            self.streams.get(&stream).into_iter().flat_map(|waiting| waiting.range(..=reached));
        let obsolete: Vec<BatchId> = covered.map(|(first_seq, _)| (stream, *first_seq)).collect();
        obsolete.into_iter().for_each(|id| drop(self.take(id)));
        let Some(mut waiting) = self.awaited.remove(&stream) else { return };
        let woken: Vec<BatchId> =
            waiting.extract_if(.., |_, seq| *seq <= reached).map(|(id, _)| id).collect();
        if !waiting.is_empty() {
            self.awaited.insert(stream, waiting);
        }
        for id in woken {
            let buffered = self.streams.get(&id.0).and_then(|waiting| waiting.get(&id.1));
            if let Some(ready) = buffered {
                let missing = first_missing(ready, staged);
                self.wait(id, missing);
            }
        }
    }

    fn take(&mut self, (stream, first_seq): BatchId) -> Option<Ready> {
        let waiting = self.streams.get_mut(&stream)?;
        let ready = waiting.remove(&first_seq)?;
        if waiting.is_empty() {
            self.streams.remove(&stream);
        }
        self.release_capacity(&ready);
        Some(ready)
    }

    fn release_capacity(&mut self, ready: &Ready) {
        self.count -= 1;
        self.bytes -= ready.signed.body.len();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(
        &self,
        staged: &VersionVector,
        limits: &crate::config::BufferConfig,
    ) {
        let buffered = || self.streams.values().flat_map(BTreeMap::values);
        let bytes: usize = buffered().map(|ready| ready.signed.body.len()).sum();
        assert_eq!((self.count, self.bytes), (buffered().count(), bytes), "size of the window");
        assert!(self.count <= limits.window_batches_max && bytes <= limits.window_bytes_max);
        for ready in buffered() {
            let id = (ready.batch.stream, ready.batch.first_seq);
            let awaited =
                first_missing(ready, staged).and_then(|dot| self.awaited.get(&dot.stream));
            assert!(awaited.is_some_and(|ids| ids.contains_key(&id)), "nothing will wake {id:?}");
        }
    }
}

/// Returns the batch's first causal dependency that is not in `staged`.
fn first_missing(ready: &Ready, staged: &VersionVector) -> Option<Dot> {
    let batch = &ready.batch;
    let previous = Dot { stream: batch.stream, seq: batch.first_seq.saturating_sub(1) };
    let deps = batch.deps.iter().map(|(stream, seq)| Dot { stream: *stream, seq: *seq });
    [previous].into_iter().chain(batch.parent()).chain(deps).find(|dot| !staged.contains(dot))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::records::event::{BATCH_FORMAT, Batch, Event, SignedBatch};
    use crate::types::id::{Incarnation, NodeId};

    fn stream(n: u8) -> Stream {
        Stream { origin: NodeId([n; 16]), incarnation: Incarnation { epoch: 1, boot: 1 } }
    }

    fn ready(n: u8, first_seq: u64, deps: &[(u8, u64)]) -> Ready {
        let event = Event {
            topic: "t".into(),
            payload: Bytes::new(),
            key: None,
            idempotency: None,
            time_ms: 0,
            routing: Default::default(),
        };
        let batch = Batch {
            stream: stream(n),
            first_seq,
            continues: None,
            lamport: 1,
            deps: deps.iter().map(|(n, seq)| (stream(*n), *seq)).collect(),
            events: vec![event],
        };
        let (body, signature) = (batch.encode().unwrap(), Default::default());
        let signed = SignedBatch { format: BATCH_FORMAT, body, key: [0; 32], signature };
        Ready::new(signed, batch, None)
    }

    fn released(window: &mut Window, staged: &mut VersionVector) -> Vec<(u8, u64)> {
        let mut order = Vec::new();
        while let Some(ready) = window.release(staged) {
            assert!(ready.batch.is_ready(staged), "{:?}", ready.batch);
            staged.advance(ready.batch.stream, ready.batch.last_seq());
            order.push((ready.batch.stream.origin.0[0], ready.batch.first_seq));
        }
        order
    }

    #[test]
    fn batches_are_released_in_causal_order() {
        let (mut window, mut staged) = (Window::default(), VersionVector::new());
        let limits = (10, 10_000);
        for (n, first_seq, deps) in
            [(3, 1, &[(2, 1), (1, 2)][..]), (2, 1, &[(1, 1)]), (1, 2, &[(2, 1)]), (4, 1, &[(9, 1)])]
        {
            assert!(window.insert(ready(n, first_seq, deps), &staged, limits));
        }
        assert_eq!(released(&mut window, &mut staged), []);
        staged.advance(stream(1), 1);
        window.on_advanced(stream(1));
        assert_eq!(released(&mut window, &mut staged), [(2, 1), (1, 2), (3, 1)]);
        assert!(window.digest_at(stream(4), 1).is_some() && window.bytes() > 0);
        // The batch arrived by another path, or was skipped as a gap.
        staged.advance(stream(4), 1);
        window.on_advanced(stream(4));
        assert_eq!(released(&mut window, &mut staged), []);
        assert_eq!((window.count, window.bytes), (0, 0));
    }

    #[test]
    fn buffer_is_bounded_and_expires_old_epochs() {
        let (mut window, mut staged) = (Window::default(), VersionVector::new());
        assert!(window.insert(ready(1, 2, &[]), &staged, (2, 10_000)));
        assert!(window.insert(ready(1, 2, &[]), &staged, (2, 10_000)), "duplicate");
        assert!(window.insert(ready(2, 1, &[(3, 1)]), &staged, (2, 10_000)));
        assert!(!window.insert(ready(4, 1, &[(3, 1)]), &staged, (2, 10_000)));
        staged.raise_horizon(2);
        window.expire(2);
        assert_eq!(released(&mut window, &mut staged), []);
        assert_eq!((window.count, window.bytes), (0, 0));
    }
}

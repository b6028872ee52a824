//! A buffer for batches that arrived before their causal dependencies.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::id::{Dot, Stream};
use crate::journal::Ready;
use crate::vector::{STREAMS_MAX, VersionVector};

/// A batch's stream and the sequence number of its first event.
type Place = (Stream, u64);

/// A bounded waiting room: by count and by bytes. Nothing waits for ever in the sense that
/// matters: whoever repairs us sends in a causal order, which needs no waiting room at all.
///
/// Each batch waits for one event that it lacks, and is looked at again when that has come. So a
/// thousand that wait for each other cost no more than a thousand looks.
#[derive(Debug, Default)]
pub(crate) struct Window {
    streams: BTreeMap<Stream, BTreeMap<u64, Ready>>,
    /// By the stream waited for: who waits, and for which of its events.
    awaited: BTreeMap<Stream, BTreeMap<Place, u64>>,
    /// Streams of which more has come since somebody looked.
    moved: Vec<Stream>,
    /// What lacks nothing any more.
    complete: Vec<Place>,
    count: usize,
    bytes: usize,
}

impl Window {
    /// Keeps a batch until it is ready. False when there is no room: the batch is dropped.
    pub(crate) fn hold(
        &mut self,
        ready: Ready,
        staged: &VersionVector,
        (count_max, bytes_max): (usize, usize),
    ) -> bool {
        let bytes = ready.signed.body.len();
        if self.count >= count_max || self.bytes + bytes > bytes_max {
            return false;
        }
        let place = (ready.batch.stream, ready.batch.first_seq);
        let lacks = lacks(&ready, staged);
        self.count += 1;
        self.bytes += bytes;
        if let Some(before) = self.streams.entry(place.0).or_default().insert(place.1, ready) {
            self.forget(&before);
        }
        self.wait(place, lacks);
        true
    }

    fn wait(&mut self, place: Place, lacks: Option<Dot>) {
        match lacks {
            Some(dot) => {
                self.awaited.entry(dot.stream).or_default().insert(place, dot.seq);
            }
            None => self.complete.push(place),
        }
    }

    /// The batch that waits to start exactly here.
    pub(crate) fn digest_at(&self, stream: Stream, first_seq: u64) -> Option<Digest> {
        Some(self.streams.get(&stream)?.get(&first_seq)?.header.digest)
    }

    /// More of a stream is staged.
    pub(crate) fn moved(&mut self, stream: Stream) {
        if self.count > 0 {
            self.moved.push(stream);
        }
    }

    /// Lives of epochs below `floor` are forgotten.
    pub(crate) fn forgotten(&mut self, floor: u32) {
        let streams = self.awaited.keys().chain(self.streams.keys());
        self.moved.extend(streams.filter(|stream| stream.life.epoch < floor));
    }

    /// Takes one batch that `staged` made ready, which is staged next. Drops those that `staged` has
    /// overtaken, and those of streams that others left no room for.
    pub(crate) fn release(&mut self, staged: &VersionVector) -> Option<Ready> {
        loop {
            if let Some((stream, first_seq)) = self.complete.pop() {
                let Some(ready) = self.take((stream, first_seq)) else { continue };
                let next = staged.get(&stream).saturating_add(1);
                if first_seq == next && (next > 1 || staged.len() < STREAMS_MAX) {
                    self.moved(stream);
                    // Even when it was the last one.
                    return Some(ready);
                }
                continue;
            }
            let stream = self.moved.pop()?;
            self.look(stream, staged);
        }
    }

    /// Looks at those that waited for a stream, and drops those of it that are too late.
    fn look(&mut self, stream: Stream, staged: &VersionVector) {
        let reached = staged.get(&stream);
        let own =
            self.streams.get(&stream).into_iter().flat_map(|waiting| waiting.range(..=reached));
        let late: Vec<Place> = own.map(|(first_seq, _)| (stream, *first_seq)).collect();
        late.into_iter().for_each(|place| drop(self.take(place)));
        let Some(mut waiting) = self.awaited.remove(&stream) else { return };
        let come: Vec<Place> =
            waiting.extract_if(.., |_, seq| *seq <= reached).map(|(place, _)| place).collect();
        if !waiting.is_empty() {
            self.awaited.insert(stream, waiting);
        }
        for place in come {
            let held = self.streams.get(&place.0).and_then(|waiting| waiting.get(&place.1));
            if let Some(ready) = held {
                let lacks = lacks(ready, staged);
                self.wait(place, lacks);
            }
        }
    }

    fn take(&mut self, (stream, first_seq): Place) -> Option<Ready> {
        let waiting = self.streams.get_mut(&stream)?;
        let ready = waiting.remove(&first_seq)?;
        if waiting.is_empty() {
            self.streams.remove(&stream);
        }
        self.forget(&ready);
        Some(ready)
    }

    fn forget(&mut self, ready: &Ready) {
        self.count -= 1;
        self.bytes -= ready.signed.body.len();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The first event found that comes before the batch and is not in `staged`.
fn lacks(ready: &Ready, staged: &VersionVector) -> Option<Dot> {
    let batch = &ready.batch;
    let before = Dot { stream: batch.stream, seq: batch.first_seq.saturating_sub(1) };
    let causes = batch.deps.iter().map(|(stream, seq)| Dot { stream: *stream, seq: *seq });
    [before].into_iter().chain(batch.parent()).chain(causes).find(|dot| !staged.contains(dot))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::event::{BATCH_FORMAT, Batch, Event, SignedBatch};
    use crate::id::{Life, NodeId};

    fn stream(n: u8) -> Stream {
        Stream { origin: NodeId([n; 16]), life: Life { epoch: 1, boot: 1 } }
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
            assert!(ready.batch.follows(staged), "{:?}", ready.batch);
            staged.advance(ready.batch.stream, ready.batch.last_seq());
            order.push((ready.batch.stream.origin.0[0], ready.batch.first_seq));
        }
        order
    }

    #[test]
    fn what_waits_for_each_other_goes_causes_first() {
        let (mut window, mut staged) = (Window::default(), VersionVector::new());
        let limits = (10, 10_000);
        for (n, first_seq, deps) in
            [(3, 1, &[(2, 1), (1, 2)][..]), (2, 1, &[(1, 1)]), (1, 2, &[(2, 1)]), (4, 1, &[(9, 1)])]
        {
            assert!(window.hold(ready(n, first_seq, deps), &staged, limits));
        }
        assert_eq!(released(&mut window, &mut staged), []);
        staged.advance(stream(1), 1);
        window.moved(stream(1));
        assert_eq!(released(&mut window, &mut staged), [(2, 1), (1, 2), (3, 1)]);
        assert!(window.digest_at(stream(4), 1).is_some() && window.bytes() > 0);
        // It came another way, or counts as known.
        staged.advance(stream(4), 1);
        window.moved(stream(4));
        assert_eq!(released(&mut window, &mut staged), []);
        assert_eq!((window.count, window.bytes), (0, 0));
    }

    #[test]
    fn it_is_bounded_and_forgets_with_the_epochs() {
        let (mut window, mut staged) = (Window::default(), VersionVector::new());
        assert!(window.hold(ready(1, 2, &[]), &staged, (2, 10_000)));
        assert!(window.hold(ready(1, 2, &[]), &staged, (2, 10_000)), "the same once more");
        assert!(window.hold(ready(2, 1, &[(3, 1)]), &staged, (2, 10_000)));
        assert!(!window.hold(ready(4, 1, &[(3, 1)]), &staged, (2, 10_000)));
        staged.raise(2);
        window.forgotten(2);
        assert_eq!(released(&mut window, &mut staged), []);
        assert_eq!((window.count, window.bytes), (0, 0));
    }
}

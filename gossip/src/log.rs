//! The index of the event log: what is durable and delivered here, in this node's order.

mod deduplication;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;

use std::time::Duration;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use self::deduplication::Run;
use crate::dropped::Dropped;
use crate::evicted::Evicted;
use crate::frontier::Frontier;
use crate::header::BatchHeader;
use crate::id::{Dot, NodeId, Stream};
use crate::keys::Keys;
use crate::lives::Lives;
use crate::paged::{Paged, Paging};
use crate::places::Places;
use crate::time::Time;
use crate::vector::VersionVector;

/// Where a batch stands in this node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    /// Place in this node's order.
    pub local: u64,
    /// Sequence number of its first event.
    pub first_seq: u64,
    /// How many events it has.
    pub count: u32,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Batched {
    stream: Stream,
    first_seq: u64,
    count: u32,
    bytes: u32,
    digest: Digest,
    /// When it was delivered in this life; `None` when an earlier one did.
    at: Option<Time>,
}

impl Batched {
    fn last_seq(&self) -> u64 {
        self.first_seq + u64::from(self.count).saturating_sub(1)
    }
}

/// A batch to send to a peer that lacks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lacked {
    pub(crate) local: u64,
    pub(crate) stream: Stream,
    pub(crate) last_seq: u64,
    pub(crate) bytes: u64,
}

/// Batches are [`Paged`]; keys and idempotency keys are in memory, up to `Config::keys_max`.
#[derive(Debug)]
pub(crate) struct Log {
    /// This node, and what it was called before it took a new key.
    own: BTreeSet<NodeId>,
    /// Place of the first entry.
    first: u64,
    entries: Paged<Batched>,
    places: Places,
    labels: Paged<Run>,
    pub(crate) keys: Keys,
    pub(crate) evicted: BTreeMap<Stream, Evicted>,
    pub(crate) vector: VersionVector,
    /// Up to where events of streams are known and not here any more.
    gone: VersionVector,
    pub(crate) frontier: Frontier,
    pub(crate) lives: Lives,
    pub(crate) lamport: u64,
    pub(crate) events: u64,
    pub(crate) bytes: u64,
}

impl Log {
    pub(crate) fn new(own: BTreeSet<NodeId>, first: u64, paging: &Paging) -> Log {
        Log {
            own,
            first,
            entries: Paged::new(paging.clone()),
            places: Places::new(paging.clone()),
            labels: Paged::new(paging.clone()),
            keys: Keys::default(),
            evicted: BTreeMap::new(),
            vector: VersionVector::new(),
            gone: VersionVector::new(),
            frontier: Frontier::default(),
            lives: Lives::default(),
            lamport: 0,
            events: 0,
            bytes: 0,
        }
    }

    /// The place that the next batch gets.
    pub(crate) fn next_local(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// A batch is durable. Returns for each event whether consumers do not get it: a later copy of
    /// its key, or forgotten before it was written. O(log n) an event.
    pub(crate) fn append(&mut self, header: &BatchHeader, at: Option<Time>) -> Vec<bool> {
        let BatchHeader { stream, first_seq, count, bytes, digest, .. } = *header;
        let entry = Batched { stream, first_seq, count, bytes, digest, at };
        let place = self.next_local();
        self.places.push(Dot { stream, seq: entry.last_seq() }, place);
        self.entries.push(entry);
        self.lamport = self.lamport.max(header.lamport);
        self.events += u64::from(count);
        self.bytes += u64::from(bytes);
        let events = usize::try_from(count).unwrap_or(0);
        if stream.life.epoch < self.vector.floor() {
            return vec![true; events];
        }
        if first_seq == 1 {
            self.lives.began(stream, header.parent);
        }
        self.vector.advance(stream, entry.last_seq());
        self.frontier.append(header);

        self.index_labels(place, header);
        let first = (place, Dot { stream, seq: first_seq });
        let copies = self.index_keys(first, &header.keys, &header.idempotency);
        (0..count).map(|index| copies.binary_search(&index).is_ok()).collect()
    }

    /// Events that are not here count as known: they were dropped here, or nobody has them.
    pub(crate) fn skip(&mut self, life: &Dropped) {
        if !self.lives.knows(&life.stream) {
            self.lives.began(life.stream, life.parent);
        }
        self.vector.advance(life.stream, life.seq);
        self.frontier.skip(&Dot { stream: life.stream, seq: life.seq }, life.parent);
        self.gone.advance(life.stream, life.seq);
    }

    /// Drops the batches before place `first`; that they were here stays known. Returns which lives
    /// lost some.
    pub(crate) fn drop_events(&mut self, first: u64) -> Vec<Dropped> {
        let mut lives = BTreeSet::new();
        while let Some(old) = self.entries.pop_front_if(|_| self.first < first) {
            self.leave_out(&old);
            if old.stream.life.epoch >= self.vector.floor() {
                self.gone.advance(old.stream, old.last_seq());
                lives.insert(old.stream);
            }
        }
        let dropped = |stream: &Stream| Dropped {
            stream: *stream,
            seq: self.gone.get(stream),
            parent: self.lives.parent(stream),
        };
        lives.iter().map(dropped).collect()
    }

    fn leave_out(&mut self, old: &Batched) {
        let mut first = old.first_seq;
        while let Some(run) = self.labels.pop_front_if(|run| run.position == self.first) {
            let next = first + u64::from(run.count);
            self.evicted.entry(old.stream).or_default().record(run.label, first, next - 1);
            first = next;
        }
        self.first += 1;
        self.places.drop_oldest(&old.stream);
        self.events -= u64::from(old.count);
        self.bytes -= u64::from(old.bytes);
    }

    /// Whether it holds as much as it may.
    pub(crate) fn is_full(&self, events_max: u64, bytes_max: u64) -> bool {
        self.events >= events_max || self.bytes >= bytes_max
    }

    /// The first place that can stay when so much is kept at most, and nothing is dropped that is
    /// younger than `young`. O(batches that go).
    pub(crate) fn fits(&self, events: u64, bytes: u64, now: Time, young: Duration) -> u64 {
        let (mut events_left, mut bytes_left) = (self.events, self.bytes);
        let goes = self.entries.iter().take_while(|old| {
            let is_young = old.at.is_some_and(|at| now.since(at) < young);
            let goes = !is_young && (events_left > events || bytes_left > bytes);
            events_left -= u64::from(old.count);
            bytes_left -= u64::from(old.bytes);
            goes
        });
        self.first + goes.count() as u64
    }

    /// The place of the first batch that is here.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// What this node is called, and was.
    pub(crate) fn own(&self) -> impl Iterator<Item = NodeId> {
        self.own.iter().copied()
    }

    /// Own batches at these places: where they stand, in which epoch, and how many events each has.
    pub(crate) fn own_batches(&self, places: Range<u64>) -> impl Iterator<Item = (u64, u32, u32)> {
        let places = places.start.max(self.first)..places.end;
        let placed = places.map_while(|local| Some((local, self.entry(local)?)));
        let own = placed.filter(|(_, batch)| self.own.contains(&batch.stream.origin));
        own.map(|(local, batch)| (local, batch.stream.life.epoch, batch.count))
    }

    /// Whether there was ever an event of another node.
    pub(crate) fn knows_others(&self) -> bool {
        self.vector.iter().any(|(stream, _)| !self.own.contains(&stream.origin))
    }

    /// Whether this event is known and not here any more.
    pub(crate) fn has_dropped(&self, dot: &Dot) -> bool {
        self.gone.contains(dot)
    }

    /// What a node that knows each stream up to `known` can never get here.
    pub(crate) fn gaps(&self, known: impl Fn(&Stream) -> u64) -> Vec<Dropped> {
        let lacking = self.gone.iter().filter(|(stream, seq)| known(stream) < **seq);
        let dropped = |(stream, seq): (&Stream, &u64)| Dropped {
            stream: *stream,
            seq: *seq,
            parent: self.lives.parent(stream),
        };
        lacking.map(dropped).collect()
    }

    /// Forgets the lives of epochs below `floor`, and drops the batches at the beginning of the log
    /// that belong to them. Returns the place of the first batch that stays, when the disk holds what is
    /// forgotten.
    ///
    /// Only a beginning is dropped, so that places stay contiguous and a hole is always damage. An
    /// old batch behind a newer one is given to nobody and goes with the next floor.
    pub(crate) fn forget(&mut self, floor: u32) -> Option<u64> {
        self.vector.raise(floor);
        self.frontier.forget(floor);
        self.lives.forget(floor);
        let before = self.first;
        while let Some(old) = self.entries.pop_front_if(|e| e.stream.life.epoch < floor) {
            self.leave_out(&old);
        }
        let remembered = self.gone.len();
        self.gone.raise(floor);
        self.keys.forget(floor);
        self.evicted.retain(|stream, _| stream.life.epoch >= floor);
        let is_news = self.first > before || self.gone.len() < remembered;
        is_news.then_some(self.first)
    }

    /// The batch that starts exactly here.
    pub(crate) fn digest_at(&self, stream: Stream, first_seq: u64) -> Option<Digest> {
        let entry = self.entry(self.places.seek(&Dot { stream, seq: first_seq })?)?;
        (entry.first_seq == first_seq).then_some(entry.digest)
    }

    /// The batch that holds this event.
    pub(crate) fn locate(&self, dot: &Dot) -> Option<Located> {
        let local = self.places.seek(dot)?;
        let entry = self.entry(local).filter(|entry| entry.first_seq <= dot.seq)?;
        Some(Located { local, first_seq: entry.first_seq, count: entry.count })
    }

    fn entry(&self, local: u64) -> Option<Batched> {
        self.entries.get(usize::try_from(local.checked_sub(self.first)?).ok()?)
    }

    /// What to send to a node that knows each stream up to `known`: at most `bytes_max`, but at least
    /// one batch.
    ///
    /// In this node's own order, which is a causal one: whatever prefix arrives can be delivered,
    /// so a bounded transfer never waits for what it left out. Batches younger than `age_min` are
    /// most likely on their way there already. O(k log k) for k streams behind, and O(log n) a
    /// batch.
    pub(crate) fn plan(
        &self,
        known: impl Fn(&Stream) -> u64,
        bytes_max: u64,
        now: Time,
        age_min: Duration,
    ) -> Vec<Lacked> {
        // Each stream's next place, and the event that must stand there: behind a gap nothing is sent.
        let mut next: BinaryHeap<Reverse<(u64, u64)>> = BinaryHeap::new();
        let seek = |stream, seq| Some(Reverse((self.places.seek(&Dot { stream, seq })?, seq)));
        for (stream, last) in self.vector.iter() {
            let known = known(stream);
            if known < *last {
                next.extend(seek(*stream, known + 1));
            }
        }
        let (mut lacked, mut bytes) = (Vec::new(), 0);
        while let Some(Reverse((local, seq))) = next.pop() {
            let Some(entry) = self.entry(local) else { break };
            if entry.first_seq > seq {
                continue;
            }
            let young = entry.at.is_some_and(|at| now.since(at) < age_min);
            if young || (bytes > 0 && bytes + u64::from(entry.bytes) > bytes_max) {
                break;
            }
            let (stream, last_seq) = (entry.stream, entry.last_seq());
            lacked.push(Lacked { local, stream, last_seq, bytes: u64::from(entry.bytes) });
            bytes += u64::from(entry.bytes);
            next.extend(seek(stream, last_seq + 1));
        }
        lacked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dropped::DroppedKeys;
    use crate::event::EventKey;
    use crate::id::Life;

    fn stream(n: u8) -> Stream {
        Stream { origin: NodeId([n; 16]), life: Life { epoch: u32::from(n / 10), boot: 1 } }
    }

    fn header(n: u8, first_seq: u64, count: u32) -> BatchHeader {
        BatchHeader {
            stream: stream(n),
            first_seq,
            count,
            parent: None,
            lamport: first_seq,
            deps: VersionVector::new(),
            digest: Digest::of(&[n, u8::try_from(first_seq).unwrap()]),
            bytes: 100,
            events: Vec::new(),
            keys: Vec::new(),
            idempotency: Vec::new(),
        }
    }

    fn log(batches: &[(u8, u64, u32)]) -> Log {
        let mut log = Log::new(BTreeSet::from([NodeId([1; 16])]), 0, &Default::default());
        for (n, first, count) in batches {
            log.append(&header(*n, *first, *count), None);
        }
        log
    }

    #[test]
    fn a_plan_follows_the_local_order_within_its_budget() {
        let log = log(&[(2, 1, 2), (1, 1, 1), (2, 3, 1), (2, 4, 1), (1, 2, 3)]);
        let lacked = |known: &[(Stream, u64)], bytes_max| -> Vec<u64> {
            let known: VersionVector = known.iter().copied().collect();
            let plan = log.plan(|s| known.get(s), bytes_max, Time::ZERO, Duration::ZERO);
            plan.iter().map(|lacked| lacked.local).collect()
        };
        assert_eq!(lacked(&[], 1_000), [0, 1, 2, 3, 4]);
        assert_eq!(lacked(&[], 250), [0, 1]);
        assert_eq!(lacked(&[], 1), [0], "one batch always goes");
        assert_eq!(lacked(&[(stream(2), 2)], 1_000), [1, 2, 3, 4]);
        // A peer that stands inside a batch gets the whole of it.
        assert_eq!(lacked(&[(stream(2), 4), (stream(1), 3)], 1_000), [4]);
        assert_eq!(lacked(&[(stream(2), 4), (stream(1), 4)], 1_000), [0_u64; 0]);
    }

    #[test]
    fn young_batches_are_left_to_the_push() {
        let mut log = log(&[(1, 1, 1)]);
        log.append(&header(1, 2, 1), Some(Time::from_millis(1_000)));
        let plan = |now| {
            let age_min = Duration::from_millis(100);
            let plan = log.plan(|_| 0, 1_000, Time::from_millis(now), age_min);
            plan.iter().map(|run| run.last_seq).collect::<Vec<_>>()
        };
        assert_eq!(plan(1_099), vec![1]);
        assert_eq!(plan(1_100), vec![1, 2]);
    }

    #[test]
    fn the_first_copy_of_a_key_wins() {
        let mut log = Log::new(BTreeSet::from([NodeId([1; 16])]), 0, &Default::default());
        let key = EventKey { scope: "timer".into(), n: 7 };
        let keyed = |n| BatchHeader { keys: vec![(0, key.clone())], ..header(n, 1, 2) };
        assert_eq!(log.append(&keyed(1), None), vec![false, false]);
        assert_eq!(log.append(&keyed(2), None), vec![true, false]);
        assert_eq!(log.first_copy(&key), Some(Dot { stream: stream(1), seq: 1 }));
    }

    #[test]
    fn what_is_below_the_floor_is_forgotten_from_the_beginning() {
        // The epochs are 0, 1, 0 and 1.
        let mut log = log(&[(1, 1, 2), (11, 1, 1), (2, 1, 1), (12, 1, 1)]);
        assert_eq!(log.forget(0), None);
        assert_eq!(log.forget(1), Some(1));
        assert_eq!((log.next_local(), log.events), (4, 3), "an old one stays behind a newer one");
        assert_eq!(log.locate(&Dot { stream: stream(1), seq: 1 }), None);
        let plan = log.plan(|_| 0, 1_000, Time::ZERO, Duration::ZERO);
        assert_eq!(plan.iter().map(|lacked| lacked.local).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(log.forget(2), Some(4));
        assert_eq!((log.events, log.bytes), (0, 0));
        assert_eq!(log.places.seek(&Dot { stream: stream(12), seq: 1 }), None);
        // It was on its way to disk when its epoch was forgotten.
        assert_eq!(log.append(&header(3, 1, 2), None), vec![true, true]);
        assert!(log.vector.is_empty() && !log.lives.knows(&stream(3)));
        assert_eq!(log.forget(3), Some(5));
    }

    #[test]
    fn what_is_dropped_stays_known() {
        let key = EventKey { scope: "timer".into(), n: 7 };
        let keyed = |n, first_seq| BatchHeader {
            keys: vec![(0, key.clone())],
            idempotency: vec![(0, [n; 16])],
            ..header(n, first_seq, 2)
        };
        let mut log = log(&[]);
        log.append(&keyed(1, 1), None);
        log.append(&header(2, 1, 1), None);
        log.append(&header(1, 3, 1), Some(Time::from_millis(900)));
        assert_eq!(log.fits(1, 1_000, Time::from_millis(1_000), Duration::ZERO), 2);
        assert_eq!(log.fits(9, 250, Time::from_millis(1_000), Duration::ZERO), 1);
        assert_eq!(log.fits(0, 0, Time::from_millis(1_000), Duration::from_secs(1)), 2, "young");
        let first = Dropped { stream: stream(1), seq: 2, parent: None };
        assert_eq!(log.drop_events(1), [first]);
        assert_eq!((log.first(), log.events, log.bytes), (1, 2, 200));
        assert!(log.has_dropped(&Dot { stream: stream(1), seq: 2 }));
        // Who asks for it hears of the gap, and gets the rest.
        assert_eq!(log.gaps(|_| 0), [first]);
        assert_eq!(log.gaps(|_| 2), []);
        let plan = log.plan(|_| 0, 1_000, Time::from_millis(1_000), Duration::ZERO);
        assert_eq!(plan.iter().map(|lacked| lacked.local).collect::<Vec<_>>(), [1]);
        // The next run knows what this one knew.
        let mut next = Log::new(BTreeSet::from([NodeId([1; 16])]), 1, &Default::default());
        next.skip(&first);
        next.recall(0, &DroppedKeys::of(&keyed(1, 1), &[NodeId([1; 16])]).unwrap());
        next.append(&header(2, 1, 1), None);
        next.append(&header(1, 3, 1), None);
        assert_eq!(next.vector, log.vector);
        assert_eq!(next.keys.published(&[1; 16]), Some(Dot { stream: stream(1), seq: 1 }));
        assert_eq!(next.append(&keyed(3, 1), None), vec![true, false]);
        assert_eq!(next.forget(1), Some(4), "the disk forgets the gap, too");
        assert!(!next.knows_key(&key));
    }

    #[test]
    fn events_are_found_by_dot() {
        let log = log(&[(1, 1, 3), (2, 1, 1)]);
        let find = |n, seq| log.locate(&Dot { stream: stream(n), seq }).map(|l| l.local);
        assert_eq!((find(1, 3), find(2, 1)), (Some(0), Some(1)));
        assert_eq!((find(1, 4), find(3, 1)), (None, None));
    }
}

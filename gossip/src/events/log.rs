//! The index of the event log: the durable, delivered batches in this node's delivery order.

mod deduplication;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;

use std::time::Duration;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

pub(crate) use self::deduplication::Duplicates;
use self::deduplication::LabelRun;
use crate::causality::incarnations::Incarnations;
use crate::causality::vector::VersionVector;
use crate::events::frontier::Frontier;
use crate::events::keys::Keys;
use crate::events::position_index::PositionIndex;
use crate::records::dropped::Dropped;
use crate::records::evicted::Evicted;
use crate::records::header::BatchHeader;
use crate::types::id::{Dot, NodeId, Stream};
use crate::types::paged::{Paged, Paging};
use crate::types::time::Time;

/// The location of a batch in the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    pub position: u64,
    pub first_seq: u64,
    pub count: u32,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct IndexEntry {
    stream: Stream,
    first_seq: u64,
    count: u32,
    bytes: u32,
    digest: Digest,
    /// Delivery time; `None` if the batch was delivered before the last restart.
    at: Option<Time>,
    /// [`Log::appended`] before this batch.
    preceding: (u64, u64),
}

impl IndexEntry {
    fn last_seq(&self) -> u64 {
        self.first_seq + u64::from(self.count).saturating_sub(1)
    }
}

/// A batch to send to a peer that is missing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RepairBatch {
    pub(crate) position: u64,
    pub(crate) stream: Stream,
    pub(crate) last_seq: u64,
    pub(crate) bytes: u64,
}

/// The log index. It is [`Paged`], and has up to `Config::keys_max` keys of each kind.
#[derive(Debug)]
pub(crate) struct Log {
    /// This node's current and former ids.
    own: BTreeSet<NodeId>,
    /// Position of the first entry.
    first: u64,
    entries: Paged<IndexEntry>,
    positions: PositionIndex,
    labels: Paged<LabelRun>,
    pub(crate) keys: Keys,
    pub(crate) evicted: BTreeMap<Stream, Evicted>,
    /// Like `evicted`, for the retained events too.
    summaries: BTreeMap<Stream, Evicted>,
    /// The events and bytes that were appended since the start, including recovered ones.
    appended: (u64, u64),
    pub(crate) vector: VersionVector,
    /// The prefix of each stream that counts as seen but is not stored.
    dropped: VersionVector,
    pub(crate) frontier: Frontier,
    pub(crate) incarnations: Incarnations,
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
            positions: PositionIndex::new(paging.clone()),
            labels: Paged::new(paging.clone()),
            keys: Keys::new(paging),
            evicted: BTreeMap::new(),
            summaries: BTreeMap::new(),
            appended: (0, 0),
            vector: VersionVector::new(),
            dropped: VersionVector::new(),
            frontier: Frontier::default(),
            incarnations: Incarnations::default(),
            lamport: 0,
            events: 0,
            bytes: 0,
        }
    }

    pub(crate) fn paging(&self) -> &Paging {
        self.entries.paging()
    }

    pub(crate) fn next_position(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// Indexes a durable batch. An event is suppressed if its key is a duplicate for every
    /// consumer, or if its epoch expired during the write. O(log n) per event.
    pub(crate) fn append(&mut self, header: &BatchHeader, at: Option<Time>) -> Duplicates {
        let BatchHeader { stream, first_seq, count, bytes, digest, .. } = *header;
        let preceding = self.appended;
        self.appended = (preceding.0 + u64::from(count), preceding.1 + u64::from(bytes));
        let entry = IndexEntry { stream, first_seq, count, bytes, digest, at, preceding };
        let position = self.next_position();
        self.positions.push(Dot { stream, seq: entry.last_seq() }, position);
        self.entries.push(entry);
        self.lamport = self.lamport.max(header.lamport);
        self.events += u64::from(count);
        self.bytes += u64::from(bytes);
        let events = usize::try_from(count).unwrap_or(0);
        if stream.incarnation.epoch < self.vector.horizon() {
            return Duplicates { suppressed: vec![true; events], repeats: Vec::new() };
        }
        if first_seq == 1 {
            self.incarnations.insert(stream, header.parent);
        }
        self.vector.advance(stream, entry.last_seq());
        self.frontier.append(header);

        self.index_labels(position, header);
        self.deduplicate(position, header)
    }

    /// Marks events as seen without storing them, because they were evicted locally or no peer has them.
    pub(crate) fn skip(&mut self, gap: &Dropped) {
        if !self.incarnations.contains(&gap.stream) {
            self.incarnations.insert(gap.stream, gap.parent);
        }
        self.vector.advance(gap.stream, gap.seq);
        self.frontier.skip(&Dot { stream: gap.stream, seq: gap.seq }, gap.parent);
        self.dropped.advance(gap.stream, gap.seq);
    }

    /// Evicts the batches before `first`, which still count as seen. Returns the dropped prefixes.
    pub(crate) fn drop_events(&mut self, first: u64) -> Vec<Dropped> {
        let mut streams = BTreeSet::new();
        while let Some(old) = self.entries.pop_front_if(|_| self.first < first) {
            self.evict(&old);
            if old.stream.incarnation.epoch >= self.vector.horizon() {
                self.dropped.advance(old.stream, old.last_seq());
                streams.insert(old.stream);
            }
        }
        let prefix = |stream: &Stream| Dropped {
            stream: *stream,
            seq: self.dropped.get(stream),
            parent: self.incarnations.parent(stream),
        };
        streams.iter().map(prefix).collect()
    }

    fn evict(&mut self, old: &IndexEntry) {
        let mut first = old.first_seq;
        while let Some(run) = self.labels.pop_front_if(|run| run.position == self.first) {
            let next = first + u64::from(run.count);
            let names = self.keys.names.get(run.names);
            self.evicted.entry(old.stream).or_default().record(run.label, names, first, next - 1);
            first = next;
        }
        self.first += 1;
        self.positions.drop_oldest(&old.stream);
        self.events -= u64::from(old.count);
        self.bytes -= u64::from(old.bytes);
    }

    pub(crate) fn is_full(&self, events_max: u64, bytes_max: u64) -> bool {
        self.events >= events_max || self.bytes >= bytes_max
    }

    /// Returns the first position to retain so that the log fits `events` and `bytes`, without evicting
    /// batches younger than `age_min`. O(evicted batches).
    pub(crate) fn size_cutoff(&self, events: u64, bytes: u64, now: Time, age_min: Duration) -> u64 {
        let (mut events_left, mut bytes_left) = (self.events, self.bytes);
        let evicted = self.entries.iter().take_while(|old| {
            let is_young = old.at.is_some_and(|at| now.since(at) < age_min);
            let evicted = !is_young && (events_left > events || bytes_left > bytes);
            events_left -= u64::from(old.count);
            bytes_left -= u64::from(old.bytes);
            evicted
        });
        self.first + evicted.count() as u64
    }

    /// Returns the position from which the log has at most `events` and `bytes`. O(log n).
    pub(crate) fn tail_start(&self, events: u64, bytes: u64) -> u64 {
        let is_beyond = |IndexEntry { preceding, .. }: &IndexEntry| {
            self.appended.0 - preceding.0 > events || self.appended.1 - preceding.1 > bytes
        };
        self.first + self.entries.partition_point(is_beyond) as u64
    }

    /// Returns the position before which all batches are at least `age` old. Recovered batches count as delivered at
    /// `recovered_at`, or else as old. O(log n).
    pub(crate) fn older_than(&self, age: Duration, recovered_at: Option<Time>, now: Time) -> u64 {
        let is_old =
            |entry: &IndexEntry| entry.at.or(recovered_at).is_none_or(|at| now.since(at) >= age);
        self.first + self.entries.partition_point(is_old) as u64
    }

    /// Returns the position of the oldest retained batch.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    pub(crate) fn own_ids(&self) -> impl Iterator<Item = NodeId> {
        self.own.iter().copied()
    }

    /// Returns the position, epoch and event count of each locally published batch in the range.
    pub(crate) fn own_batches(
        &self,
        positions: Range<u64>,
    ) -> impl Iterator<Item = (u64, u32, u32)> {
        let positions = positions.start.max(self.first)..positions.end;
        let batches = positions.map_while(|position| Some((position, self.entry(position)?)));
        let own = batches.filter(|(_, batch)| self.own.contains(&batch.stream.origin));
        own.map(|(position, batch)| (position, batch.stream.incarnation.epoch, batch.count))
    }

    pub(crate) fn has_remote_events(&self) -> bool {
        self.vector.iter().any(|(stream, _)| !self.own.contains(&stream.origin))
    }

    /// Returns whether an event counts as seen but is not stored.
    pub(crate) fn has_dropped(&self, dot: &Dot) -> bool {
        self.dropped.contains(dot)
    }

    /// Returns the evicted prefixes that a peer is missing, given its position `known` in each stream.
    pub(crate) fn gaps(&self, known: impl Fn(&Stream) -> u64) -> Vec<Dropped> {
        let missing = self.dropped.iter().filter(|(stream, seq)| known(stream) < **seq);
        let prefix = |(stream, seq): (&Stream, &u64)| Dropped {
            stream: *stream,
            seq: *seq,
            parent: self.incarnations.parent(stream),
        };
        missing.map(prefix).collect()
    }

    /// Like [`Log::gaps`], as if the batches before `end` were evicted too.
    pub(crate) fn prefixes(&self, end: u64, known: impl Fn(&Stream) -> u64) -> Vec<Dropped> {
        let lagging = self.vector.iter().filter(|(stream, last)| known(stream) < **last);
        let prefix = |(stream, _): (&Stream, _)| {
            let seq = self.positions.last_before(stream, end).unwrap_or(0);
            let (seq, parent) =
                (seq.max(self.dropped.get(stream)), self.incarnations.parent(stream));
            (known(stream) < seq).then_some(Dropped { stream: *stream, seq, parent })
        };
        lagging.filter_map(prefix).collect()
    }

    /// Expires the epochs below `horizon` and removes their batches from the start of the log. Returns the
    /// first retained position if the disk has expired data to delete.
    ///
    /// Only a prefix is removed, so that positions stay contiguous and a hole always means corruption. An
    /// expired batch that follows a newer one is never served, and is removed at a later horizon.
    pub(crate) fn expire(&mut self, horizon: u32) -> Option<u64> {
        self.vector.raise_horizon(horizon);
        self.frontier.expire(horizon);
        self.incarnations.expire(horizon);
        let before = self.first;
        while let Some(old) = self.entries.pop_front_if(|e| e.stream.incarnation.epoch < horizon) {
            self.evict(&old);
        }
        let dropped_count = self.dropped.len();
        self.dropped.raise_horizon(horizon);
        self.keys.expire(horizon);
        self.evicted.retain(|stream, _| stream.incarnation.epoch >= horizon);
        self.summaries.retain(|stream, _| stream.incarnation.epoch >= horizon);
        let changed = self.first > before || self.dropped.len() < dropped_count;
        changed.then_some(self.first)
    }

    /// Returns the digest of the batch that starts at `first_seq`.
    pub(crate) fn digest_at(&self, stream: Stream, first_seq: u64) -> Option<Digest> {
        let entry = self.entry(self.positions.seek(&Dot { stream, seq: first_seq })?)?;
        (entry.first_seq == first_seq).then_some(entry.digest)
    }

    pub(crate) fn locate(&self, dot: &Dot) -> Option<Located> {
        let position = self.positions.seek(dot)?;
        let entry = self.entry(position).filter(|entry| entry.first_seq <= dot.seq)?;
        Some(Located { position, first_seq: entry.first_seq, count: entry.count })
    }

    fn entry(&self, position: u64) -> Option<IndexEntry> {
        self.entries.get(usize::try_from(position.checked_sub(self.first)?).ok()?)
    }

    /// Selects the batches to send to a peer that has each stream up to `known`: at most `bytes_max`, but at
    /// least one batch.
    ///
    /// The batches are in local order, which is causal, so any prefix can be delivered without waiting for
    /// the rest. Batches younger than `age_min` are omitted, since their push is probably in flight. O(k log
    /// k) for k lagging streams, plus O(log n) per batch.
    pub(crate) fn plan_repair(
        &self,
        known: impl Fn(&Stream) -> u64,
        bytes_max: u64,
        now: Time,
        age_min: Duration,
    ) -> Vec<RepairBatch> {
        // Each stream's next position and the sequence number expected there. Nothing after a gap is sent.
        let mut next: BinaryHeap<Reverse<(u64, u64)>> = BinaryHeap::new();
        let seek = |stream, seq| Some(Reverse((self.positions.seek(&Dot { stream, seq })?, seq)));
        for (stream, last) in self.vector.iter() {
            let known = known(stream);
            if known < *last {
                next.extend(seek(*stream, known + 1));
            }
        }
        let (mut planned, mut bytes) = (Vec::new(), 0);
        while let Some(Reverse((position, seq))) = next.pop() {
            let Some(entry) = self.entry(position) else { break };
            if entry.first_seq > seq {
                continue;
            }
            let is_recent = entry.at.is_some_and(|at| now.since(at) < age_min);
            if is_recent || (bytes > 0 && bytes + u64::from(entry.bytes) > bytes_max) {
                break;
            }
            let (stream, last_seq) = (entry.stream, entry.last_seq());
            planned.push(RepairBatch { position, stream, last_seq, bytes: u64::from(entry.bytes) });
            bytes += u64::from(entry.bytes);
            next.extend(seek(stream, last_seq + 1));
        }
        planned
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        let evicted = self.entries.get(0).map_or(self.appended, |first| first.preceding);
        assert_eq!(self.events, self.appended.0 - evicted.0, "events in the log");
        assert_eq!(self.bytes, self.appended.1 - evicted.1, "bytes in the log");
        assert!(self.vector.dominates(&self.dropped), "a dropped event is not seen");
        assert!(self.vector.dominates(self.frontier.events()), "the frontier is ahead of the log");
        for (&stream, &seq) in self.vector.iter() {
            let last = Dot { stream, seq };
            let is_known = self.has_dropped(&last) || self.positions.seek(&last).is_some();
            assert!(is_known, "{last} is seen, but neither stored nor dropped");
        }
        let is_retained = |run: LabelRun| run.position >= self.first;
        assert!(self.labels.get(0).is_none_or(is_retained), "an evicted batch has labels");
        self.positions.check_invariants(self.first..self.next_position(), &self.vector);
        self.keys.check_invariants();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::channel_names::ChannelNames;
    use crate::records::dropped::DroppedKeys;
    use crate::records::event::EventKey;
    use crate::records::header::EventHeader;
    use crate::types::id::Incarnation;
    use crate::wire::frame::{Body, FRAME_BYTES_MAX, Frame};

    fn stream(n: u8) -> Stream {
        Stream {
            origin: NodeId([n; 16]),
            incarnation: Incarnation { epoch: u32::from(n / 10), boot: 1 },
        }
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
        let planned = |known: &[(Stream, u64)], bytes_max| -> Vec<u64> {
            let known: VersionVector = known.iter().copied().collect();
            let plan = log.plan_repair(|s| known.get(s), bytes_max, Time::ZERO, Duration::ZERO);
            plan.iter().map(|planned| planned.position).collect()
        };
        assert_eq!(planned(&[], 1_000), [0, 1, 2, 3, 4]);
        assert_eq!(planned(&[], 250), [0, 1]);
        assert_eq!(planned(&[], 1), [0], "at least one batch is sent");
        assert_eq!(planned(&[(stream(2), 2)], 1_000), [1, 2, 3, 4]);
        // A peer whose position is inside a batch gets the entire batch.
        assert_eq!(planned(&[(stream(2), 4), (stream(1), 3)], 1_000), [4]);
        assert_eq!(planned(&[(stream(2), 4), (stream(1), 4)], 1_000), [0_u64; 0]);
    }

    #[test]
    fn plan_omits_recently_pushed_batches() {
        let mut log = log(&[(1, 1, 1)]);
        log.append(&header(1, 2, 1), Some(Time::from_millis(1_000)));
        let plan = |now| {
            let age_min = Duration::from_millis(100);
            let plan = log.plan_repair(|_| 0, 1_000, Time::from_millis(now), age_min);
            plan.iter().map(|batch| batch.last_seq).collect::<Vec<_>>()
        };
        assert_eq!(plan(1_099), vec![1]);
        assert_eq!(plan(1_100), vec![1, 2]);
    }

    #[test]
    fn the_first_copy_of_a_key_wins() {
        let mut log = Log::new(BTreeSet::from([NodeId([1; 16])]), 0, &Default::default());
        let key = EventKey { scope: "timer".into(), n: 7 };
        let keyed = |n| BatchHeader { keys: vec![(0, key.clone())], ..header(n, 1, 2) };
        assert_eq!(log.append(&keyed(1), None).suppressed, vec![false, false]);
        assert_eq!(log.append(&keyed(2), None).suppressed, vec![true, false]);
        assert_eq!(log.first_copy(&key), Some(Dot { stream: stream(1), seq: 1 }));
    }

    fn named(n: u8, first_seq: u64, key: u64, names: ChannelNames) -> BatchHeader {
        let event =
            EventHeader { topic: "t".into(), channel: None, names, time_ms: 0, may_repeat: false };
        let keys = vec![(0, EventKey { scope: "grant".into(), n: key })];
        BatchHeader { events: vec![event], keys, ..header(n, first_seq, 1) }
    }

    #[test]
    fn a_key_suppresses_only_the_names_that_it_has_reached_also_after_eviction() {
        let keyed = |n, channels: &[&str]| named(n, 1, 7, ChannelNames::of(channels));
        let staging = keyed(1, &["hunt/staging"]);
        let (mut retained, mut restarted) = (log(&[]), log(&[]));
        retained.append(&staging, None);
        restarted.restore_keys(0, &DroppedKeys::of(&staging, &[]).unwrap());
        for mut log in [retained, restarted] {
            let mut is_suppressed =
                |n, channels: &[&str]| log.append(&keyed(n, channels), None).suppressed[0];
            assert!(is_suppressed(2, &["lobby/staging"]));
            assert!(!is_suppressed(3, &["hunt/prod"]));
            assert!(is_suppressed(4, &["hunt/prod"]));
            assert!(!is_suppressed(5, &[]), "other names have not had it");
            assert!(is_suppressed(6, &["hunt/eu"]), "the copy without names has reached all");
        }
    }

    #[test]
    fn pages_of_evicted_keys_fit_a_frame_with_their_names() {
        let names = |seq: u64| match seq {
            ..1_900 => ChannelNames::of(&["hunt/prod"]),
            _ => {
                ChannelNames::of(&Vec::from_iter((0..64).map(|n| format!("{:0128}", n + seq % 2))))
            }
        };
        let mut log = log(&[]);
        for seq in 1..=2_000 {
            let header = BatchHeader { first_seq: seq, ..named(1, 1, seq, names(seq)) };
            log.append(&header, None);
        }
        log.drop_events(2_000);
        let mut after = Dot { stream: stream(1), seq: 0 };
        while after.seq < 2_000 {
            let pages = log.evicted_pages(&[after], false);
            let page = &pages[0];
            assert!(page.keys.iter().map(|(seq, ..)| *seq).eq(after.seq + 1..=page.through));
            assert!(page.keys.iter().all(|(seq, ..)| *page.names.keys.get(*seq) == names(*seq)));
            after.seq = page.through;
            assert!(Frame::new(Body::Evicted(pages)).encode().unwrap().len() < FRAME_BYTES_MAX);
        }
    }

    #[test]
    fn expiry_removes_only_a_prefix() {
        // The epochs are 0, 1, 0 and 1.
        let mut log = log(&[(1, 1, 2), (11, 1, 1), (2, 1, 1), (12, 1, 1)]);
        assert_eq!(log.expire(0), None);
        assert_eq!(log.expire(1), Some(1));
        assert_eq!((log.next_position(), log.events), (4, 3), "only a prefix is removed");
        assert_eq!(log.locate(&Dot { stream: stream(1), seq: 1 }), None);
        let plan = log.plan_repair(|_| 0, 1_000, Time::ZERO, Duration::ZERO);
        assert_eq!(plan.iter().map(|planned| planned.position).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(log.expire(2), Some(4));
        assert_eq!((log.events, log.bytes), (0, 0));
        assert_eq!(log.positions.seek(&Dot { stream: stream(12), seq: 1 }), None);
        // This batch's epoch expired during its write.
        assert_eq!(log.append(&header(3, 1, 2), None).suppressed, vec![true, true]);
        assert!(log.vector.is_empty() && !log.incarnations.contains(&stream(3)));
        assert_eq!(log.expire(3), Some(5));
    }

    #[test]
    fn evicted_events_still_count_as_seen() {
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
        assert_eq!(log.size_cutoff(1, 1_000, Time::from_millis(1_000), Duration::ZERO), 2);
        assert_eq!(log.size_cutoff(9, 250, Time::from_millis(1_000), Duration::ZERO), 1);
        assert_eq!(
            log.size_cutoff(0, 0, Time::from_millis(1_000), Duration::from_secs(1)),
            2,
            "young"
        );
        let first = Dropped { stream: stream(1), seq: 2, parent: None };
        assert_eq!(log.drop_events(1), [first]);
        assert_eq!((log.first(), log.events, log.bytes), (1, 2, 200));
        assert!(log.has_dropped(&Dot { stream: stream(1), seq: 2 }));
        // A lagging peer gets a gap report, and the batches of other streams.
        assert_eq!(log.gaps(|_| 0), [first]);
        assert_eq!(log.gaps(|_| 2), []);
        let plan = log.plan_repair(|_| 0, 1_000, Time::from_millis(1_000), Duration::ZERO);
        assert_eq!(plan.iter().map(|planned| planned.position).collect::<Vec<_>>(), [1]);
        // The state survives a restart.
        let mut next = Log::new(BTreeSet::from([NodeId([1; 16])]), 1, &Default::default());
        next.skip(&first);
        next.restore_keys(0, &DroppedKeys::of(&keyed(1, 1), &[NodeId([1; 16])]).unwrap());
        next.append(&header(2, 1, 1), None);
        next.append(&header(1, 3, 1), None);
        assert_eq!(next.vector, log.vector);
        assert_eq!(next.keys.published(&[1; 16]), Some(Dot { stream: stream(1), seq: 1 }));
        assert_eq!(next.append(&keyed(3, 1), None).suppressed, vec![true, false]);
        assert_eq!(next.expire(1), Some(4), "the stored gap expires too");
        assert!(!next.contains_key(&key));
    }

    #[test]
    fn events_are_found_by_dot() {
        let log = log(&[(1, 1, 3), (2, 1, 1)]);
        let find = |n, seq| log.locate(&Dot { stream: stream(n), seq }).map(|l| l.position);
        assert_eq!((find(1, 3), find(2, 1)), (Some(0), Some(1)));
        assert_eq!((find(1, 4), find(3, 1)), (None, None));
    }
}

//! Publishing: group commit, idempotency keys, and levels of durability.
//!
//! An event depends only on the cursor that its publisher presented. Depending on everything that its agent
//! has seen would name every publisher and delay it behind unrelated events.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::absent::Absent;
use crate::cursor::Cursor;
use crate::event::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX, Batch, Event};
use crate::fx::{Due, Fx};
use crate::id::{Dot, NodeId, Stream};
use crate::input::{Level, Publish};
use crate::log::Log;
use crate::output::{Copied, Output, PublishError, Published};
use crate::time::Time;
use crate::vector::{STREAMS_MAX, VersionVector};

/// Bytes that one entry of a causal context takes, at most.
const CONTEXT_ENTRY_BYTES_MAX: usize = 32;

#[derive(Debug)]
enum State {
    /// Waits for the log, or for its context to arrive here.
    Queued,
    /// Its batch is being written.
    Writing(Dot),
    /// Durable here; waits for other nodes.
    Confirming(Dot, BTreeSet<NodeId>),
}

#[derive(Debug)]
struct Request {
    deadline: Time,
    level: Level,
    retry: bool,
    /// The id of a forwarded event.
    id: Option<Dot>,
    state: State,
}

#[derive(Debug)]
struct Waiting {
    event: Event,
    context: Option<Cursor>,
    trace: Option<String>,
    /// The publish and its retries.
    requests: Vec<u64>,
}

/// A batch of own events and the requests that each answers.
#[derive(Debug)]
pub(crate) struct OwnBatch {
    pub(crate) batch: Batch,
    pub(crate) trace: Option<String>,
}

/// Own events on their way into the log, and publishers that wait for an answer.
#[derive(Debug)]
pub(crate) struct Publisher {
    /// The life that is written to; it begins with its first event.
    pub(crate) stream: Stream,
    next_seq: u64,
    /// The last own event before this life.
    before: Option<Dot>,
    /// What the stream's batches so far carry as causal context, and what that implies. Its floor is
    /// that of the log.
    context: VersionVector,
    /// What did not fit: the next batches carry it.
    owed: VersionVector,
    /// Nobody has said yet which epoch it is: what an old one names is refused everywhere.
    is_held: bool,
    waiting: Vec<Waiting>,
    /// Causes that are not here.
    absent: Absent,
    requests: BTreeMap<u64, Request>,
    /// Requests by the own event that is being written.
    writing: BTreeMap<Dot, Vec<u64>>,
    /// Idempotency keys of events queued or being written.
    keys: BTreeMap<[u8; 16], Option<Dot>>,
    retired: Option<Copied>,
    /// When each request's time is over. One timer is armed, for the earliest.
    deadlines: BTreeSet<(Time, u64)>,
    armed: Option<Time>,
}

/// Checks an event against the limits, when so many publishes are `waiting`.
pub(crate) fn admit(
    event: &Event,
    level: Level,
    waiting: usize,
    fx: &Fx<'_>,
) -> Result<(), PublishError> {
    if let Some((what, actual_bytes, bytes_max)) = event.oversize() {
        return Err(PublishError::TooLarge { what, actual_bytes, bytes_max });
    }
    if event.topic.is_empty() {
        return Err(PublishError::EmptyTopic);
    }
    let (count_max, waiting_max) = (fx.config.replicas_max, fx.config.publish_waiting_max);
    match level {
        Level::Replicated { count } if count > count_max => {
            Err(PublishError::LevelTooHigh { actual: count, count_max })
        }
        _ if waiting >= waiting_max => Err(PublishError::QueueFull { waiting, waiting_max }),
        _ => Ok(()),
    }
}

impl Publisher {
    /// `before` is the last event that an earlier run wrote, `context` what is known where that is.
    pub(crate) fn new(stream: Stream, before: Option<Dot>, context: VersionVector) -> Publisher {
        Publisher {
            stream,
            next_seq: 1,
            before,
            context,
            owed: VersionVector::new(),
            is_held: false,
            waiting: Vec::new(),
            absent: Absent::default(),
            requests: BTreeMap::new(),
            writing: BTreeMap::new(),
            keys: BTreeMap::new(),
            retired: None,
            deadlines: BTreeSet::new(),
            armed: None,
        }
    }

    /// A client publishes. Answered now, or when the event is durable, or when time is over.
    pub(crate) fn publish(
        &mut self,
        publish: Publish,
        (log, staged): (&Log, &VersionVector),
        confirmed: impl FnOnce(&Dot) -> BTreeSet<NodeId>,
        fx: &mut Fx<'_>,
    ) {
        let Publish { request, event, mut context, level, timeout, trace, .. } = publish;
        if let Err(error) = self.check(&event, level, fx) {
            fx.out.push(Output::Published { request, result: Err(error) });
            return;
        }
        let deadline = fx.now.plus(timeout.min(fx.config.publish_timeout_max));
        let (key, id) = (event.idempotency, event.forwarded_id());
        // A retry gets the first event, and writes nothing.
        let first = key.and_then(|key| log.keys.published(&key));
        if let Some(dot) = first.or_else(|| self.stored_elsewhere(&event, level, log)) {
            let state = State::Confirming(dot, confirmed(&dot));
            self.requests.insert(request, Request { deadline, level, retry: true, id, state });
            self.settle(request, fx);
        } else if let Some(on_the_way) = key.and_then(|key| self.keys.get(&key).copied()) {
            let state = match on_the_way {
                Some(dot) => {
                    self.writing.entry(dot).or_default().push(request);
                    State::Writing(dot)
                }
                None => {
                    let same = self.waiting.iter_mut().find(|w| w.event.idempotency == key);
                    if let Some(waiting) = same {
                        waiting.requests.push(request);
                    }
                    State::Queued
                }
            };
            self.requests.insert(request, Request { deadline, level, retry: true, id, state });
        } else {
            if let Err(error) = self.check_room(log, staged, fx) {
                fx.out.push(Output::Published { request, result: Err(error) });
                return;
            }
            if let Some(key) = key {
                self.keys.insert(key, None);
            }
            if let Some(context) = &mut context {
                let patience = (fx.now, fx.config.context_wait_max);
                self.absent.leave_out(context, (&log.lives, &log.vector), patience);
            }
            self.waiting.push(Waiting { event, context, trace, requests: vec![request] });
            let state = State::Queued;
            self.requests.insert(request, Request { deadline, level, retry: false, id, state });
        }
        if self.requests.contains_key(&request) {
            self.deadlines.insert((deadline, request));
            self.arm(fx);
        }
    }

    /// Another host's copy of a forwarded event that is retried after a failover. The next batch depends on it,
    /// which keeps the order of its publisher. Only own events are confirmed by peers, so other levels write a copy.
    fn stored_elsewhere(&mut self, event: &Event, level: Level, log: &Log) -> Option<Dot> {
        let key =
            (level == Level::Local && event.has_derived_key()).then(|| event.scoped_key())??;
        let dot = log.first_copy(&key).filter(|dot| dot.stream.life.epoch >= log.vector.floor())?;
        self.owed.advance(dot.stream, dot.seq);
        Some(dot)
    }

    /// Orders the next batch after every event in the log.
    pub(crate) fn follow_all(&mut self, log: &Log) {
        self.owed.join(log.frontier.events());
    }

    fn check(&self, event: &Event, level: Level, fx: &Fx<'_>) -> Result<(), PublishError> {
        match &self.retired {
            Some(copied) => Err(PublishError::KeyRetired { copied: copied.clone() }),
            None => admit(event, level, self.requests.len(), fx),
        }
    }

    fn check_room(
        &self,
        log: &Log,
        staged: &VersionVector,
        fx: &Fx<'_>,
    ) -> Result<(), PublishError> {
        let (events_max, bytes_max) = (fx.config.log_events_max, fx.config.log_bytes_max);
        if log.is_full(events_max, bytes_max) {
            let (events, bytes) = (log.events, log.bytes);
            return Err(PublishError::LogFull { events, bytes, events_max, bytes_max });
        }
        self.check_stream(staged)
    }

    /// Whether the own stream is one of those that a vector holds, or may become one.
    fn check_stream(&self, staged: &VersionVector) -> Result<(), PublishError> {
        if staged.get(&self.stream) == 0 && staged.len() >= STREAMS_MAX {
            let (actual, streams_max) = (staged.len(), STREAMS_MAX);
            return Err(PublishError::StreamLimit { actual, streams_max });
        }
        Ok(())
    }

    /// Refuses what waits when others took the last streams meanwhile.
    pub(crate) fn refuse_without_stream(&mut self, staged: &VersionVector, fx: &mut Fx<'_>) {
        if let Err(error) = self.check_stream(staged) {
            self.refuse_waiting(&error, fx);
        }
    }

    fn refuse_waiting(&mut self, error: &PublishError, fx: &mut Fx<'_>) {
        for waiting in std::mem::take(&mut self.waiting) {
            if let Some(key) = waiting.event.idempotency {
                self.keys.remove(&key);
            }
            for request in waiting.requests {
                self.remove(request);
                fx.out.push(Output::Published { request, result: Err(error.clone()) });
            }
        }
    }

    /// A new epoch: the next event begins another life.
    pub(crate) fn enter(&mut self, epoch: u32) {
        if epoch > self.stream.life.epoch {
            let last = Dot { stream: self.stream, seq: self.last_seq() };
            self.before = if last.seq > 0 { Some(last) } else { self.before };
            self.stream.life.epoch = epoch;
            self.next_seq = 1;
        }
    }

    /// Lives of epochs below `floor` are forgotten. What continues none of them says its whole
    /// context again.
    pub(crate) fn forget(&mut self, floor: u32) {
        let old = self.before.take_if(|before| before.stream.life.epoch < floor);
        if old.is_some() && self.last_seq() == 0 {
            self.context = VersionVector::new();
        }
        self.context.raise(floor);
        self.owed.raise(floor);
        self.absent.forget(floor);
    }

    /// Writes nothing until [`Publisher::release`].
    pub(crate) fn hold(&mut self) {
        self.is_held = true;
    }

    /// The present epoch is known, or nobody is there to tell it.
    pub(crate) fn release(&mut self) {
        self.is_held = false;
    }

    /// Takes what can be written now as batches, in the order it was published.
    pub(crate) fn take(
        &mut self,
        log: &Log,
        mut lamport: u64,
        context_max: usize,
    ) -> Vec<OwnBatch> {
        if self.is_held {
            return Vec::new();
        }
        let mut ready = Vec::new();
        for waiting in std::mem::take(&mut self.waiting) {
            match waiting.context.as_ref().map(|c| log.lives.resolve(c, &log.vector)).transpose() {
                Ok(context) => ready.push((waiting, context)),
                Err(_ahead) => self.waiting.push(waiting),
            }
        }
        let has_causes = !self.owed.is_empty() || ready.iter().any(|(_, seen)| seen.is_some());
        let mut ready = ready.into_iter().peekable();
        let mut batches = Vec::new();
        while ready.peek().is_some() {
            // A hostile origin may have claimed the end of it: then the origin breaks ties.
            lamport = lamport.saturating_add(1);
            let first_seq = self.next_seq;
            let mut batch = Batch {
                stream: self.stream,
                first_seq,
                continues: (self.before)
                    .filter(|_| first_seq == 1)
                    // Of a life before the last start, peers may have brought back more.
                    .map(|b| (b.stream.life, b.seq.max(log.vector.get(&b.stream)))),
                lamport,
                deps: VersionVector::new(),
                events: Vec::new(),
            };
            if let Some(parent) = batch.parent() {
                self.context.advance(parent.stream, parent.seq);
            }
            // No context is ahead of the log here, so this bounds what the batch will carry.
            let deps = match has_causes {
                true => log.vector.delta_from(&self.context).len().min(context_max),
                false => 0,
            };
            let (mut trace, mut bytes) = (None, 128 + deps * CONTEXT_ENTRY_BYTES_MAX);
            let (mut context, mut follows_all) = (VersionVector::new(), false);
            while let Some((waiting, seen)) = ready.next_if(|(next, _)| {
                batch.events.is_empty()
                    || (batch.events.len() < BATCH_EVENTS_MAX
                        && bytes + next.event.encoded_bytes_max() <= BATCH_BYTES_MAX)
            }) {
                bytes += waiting.event.encoded_bytes_max();
                match &seen {
                    Some(seen) if seen.dominates(&log.vector) => follows_all = true,
                    Some(seen) => context.join(seen),
                    // Whoever presents no cursor was caused by nothing that anybody could name.
                    None => {}
                }
                self.start_writing(waiting.event.idempotency, waiting.requests);
                trace = trace.or(waiting.trace);
                batch.events.push(waiting.event);
            }
            batch.deps = match follows_all {
                true => self.delta_to_all(log, context_max),
                false => self.delta(&context, log, context_max),
            };
            batches.push(OwnBatch { batch, trace });
        }
        batches
    }

    fn start_writing(&mut self, key: Option<[u8; 16]>, requests: Vec<u64>) {
        let dot = Dot { stream: self.stream, seq: self.next_seq };
        self.next_seq += 1;
        if let Some(on_the_way) = key.and_then(|key| self.keys.get_mut(&key)) {
            *on_the_way = Some(dot);
        }
        for request in &requests {
            if let Some(request) = self.requests.get_mut(request) {
                request.state = State::Writing(dot);
            }
        }
        self.writing.insert(dot, requests);
    }

    /// What `context` adds to the stream's earlier batches. When it does not fit, the newest events
    /// are named: who wrote those had seen most of the others. The rest goes with the next batches.
    fn delta(&mut self, context: &VersionVector, log: &Log, entries_max: usize) -> VersionVector {
        let mut wanted = std::mem::take(&mut self.owed);
        wanted.join(context);
        let wanted = log.lives.short(&wanted.delta_from(&self.context));
        let others = wanted.iter().filter(|(stream, _)| **stream != self.stream);
        let mut wanted: Vec<(Stream, u64)> = others.map(|(stream, seq)| (*stream, *seq)).collect();
        if wanted.len() > entries_max {
            let place = |(stream, seq): &(Stream, u64)| {
                Reverse(log.locate(&Dot { stream: *stream, seq: *seq }).map(|found| found.local))
            };
            wanted.sort_by_cached_key(place);
            self.owed = wanted.split_off(entries_max).into_iter().collect();
        }
        let delta: VersionVector = wanted.into_iter().collect();
        self.context.join(&log.lives.whole(&delta));
        delta
    }

    /// The same for all that was delivered here: its newest events imply the rest.
    fn delta_to_all(&mut self, log: &Log, entries_max: usize) -> VersionVector {
        // All that was owed comes before these.
        self.owed = VersionVector::new();
        let delta = self.delta(log.frontier.events(), log, entries_max);
        if self.owed.is_empty() {
            self.context.clone_from(&log.vector);
        }
        delta
    }

    /// An own batch is durable: whoever asked for no more is answered. Returns whether somebody
    /// waits for other nodes.
    pub(crate) fn durable(&mut self, batch: &Batch, fx: &mut Fx<'_>) -> bool {
        let mut wanted = false;
        for (index, event) in batch.events.iter().enumerate() {
            let dot = batch.dot(index);
            if let Some(key) = event.idempotency {
                self.keys.remove(&key);
            }
            for id in self.writing.remove(&dot).unwrap_or_default() {
                if let Some(request) = self.requests.get_mut(&id) {
                    request.state = State::Confirming(dot, BTreeSet::new());
                    wanted |= matches!(request.level, Level::Replicated { .. });
                    self.settle(id, fx);
                }
            }
        }
        wanted
    }

    /// A node holds everything of `stream` up to `seq` durably.
    pub(crate) fn confirmed(&mut self, node: NodeId, stream: Stream, seq: u64, fx: &mut Fx<'_>) {
        let mut touched = Vec::new();
        for (id, request) in &mut self.requests {
            if let State::Confirming(dot, nodes) = &mut request.state
                && dot.stream == stream
                && dot.seq <= seq
                && nodes.insert(node)
            {
                touched.push(*id);
            }
        }
        for id in touched {
            self.settle(id, fx);
        }
    }

    /// A node holds all that this one holds durably.
    pub(crate) fn confirmed_all(&mut self, node: NodeId, fx: &mut Fx<'_>) {
        let mut touched = Vec::new();
        for (id, request) in &mut self.requests {
            if let State::Confirming(_, nodes) = &mut request.state
                && nodes.insert(node)
            {
                touched.push(*id);
            }
        }
        touched.into_iter().for_each(|id| self.settle(id, fx));
    }

    fn settle(&mut self, id: u64, fx: &mut Fx<'_>) {
        let Some(request) = self.requests.get(&id) else { return };
        let State::Confirming(dot, nodes) = &request.state else { return };
        let (dot, level, retry) = (*dot, request.level, request.retry);
        let published = Published { dot, id: request.id.unwrap_or(dot), level, retry };
        // Forgotten meanwhile: it is nowhere, and a retry writes it again.
        if dot.stream.life.epoch < self.context.floor() {
            return;
        }
        let reached = match level {
            Level::Local => true,
            Level::Replicated { count } => nodes.len() >= usize::from(count),
        };
        if reached {
            self.remove(id);
            fx.out.push(Output::Published { request: id, result: Ok(published) });
        }
    }

    fn remove(&mut self, id: u64) -> Option<Request> {
        let request = self.requests.remove(&id)?;
        self.deadlines.remove(&(request.deadline, id));
        Some(request)
    }

    fn arm(&mut self, fx: &mut Fx<'_>) {
        let Some((earliest, _)) = self.deadlines.first() else { return };
        if self.armed.is_none_or(|armed| *earliest < armed) {
            self.armed = Some(*earliest);
            fx.arm(earliest.since(fx.now), Due::Publish);
        }
    }

    /// The earliest deadline is here: everything that is over is answered.
    pub(crate) fn timer(&mut self, log: &Log, fx: &mut Fx<'_>) {
        self.armed = None;
        while let Some((_, id)) = self.deadlines.first().copied().filter(|(at, _)| *at <= fx.now) {
            self.timeout(id, log, fx);
        }
        self.arm(fx);
    }

    fn timeout(&mut self, id: u64, log: &Log, fx: &mut Fx<'_>) {
        let Some(request) = self.remove(id) else { return };
        let wanted = match request.level {
            Level::Local => 0,
            Level::Replicated { count } => count,
        };
        let error = match request.state {
            State::Writing(dot) => PublishError::Timeout { dot, confirmed: 0, wanted },
            State::Confirming(dot, nodes) => {
                let confirmed = u8::try_from(nodes.len()).unwrap_or(u8::MAX);
                PublishError::Timeout { dot, confirmed, wanted }
            }
            State::Queued => self.unqueue(id, log, fx),
        };
        fx.out.push(Output::Published { request: id, result: Err(error) });
    }

    /// Takes back a publish that was not written.
    fn unqueue(&mut self, id: u64, log: &Log, fx: &Fx<'_>) -> PublishError {
        let place = self.waiting.iter().position(|waiting| waiting.requests.contains(&id));
        let mut ahead = None;
        if let Some(waiting) = place.and_then(|place| self.waiting.get_mut(place)) {
            if let Some(context) = &waiting.context {
                ahead = log.lives.resolve(context, &log.vector).err();
                self.absent.note(log.lives.lacking(context, &log.vector), fx.now);
            }
            waiting.requests.retain(|request| *request != id);
        }
        let empty = |waiting: &Waiting| waiting.requests.is_empty();
        for gone in self.waiting.extract_if(.., |waiting| empty(waiting)) {
            if let Some(key) = gone.event.idempotency {
                self.keys.remove(&key);
            }
        }
        match ahead {
            Some(streams) => PublishError::ContextAhead { streams },
            // The disk did not take the write before this one in time.
            None => PublishError::QueueFull {
                waiting: self.requests.len(),
                waiting_max: fx.config.publish_waiting_max,
            },
        }
    }

    /// Another node uses this one's key: from now on nothing is published with it. Returns whether
    /// that is news.
    pub(crate) fn retire(&mut self, copied: Copied, fx: &mut Fx<'_>) -> bool {
        if self.retired.is_some() {
            return false;
        }
        self.refuse_waiting(&PublishError::KeyRetired { copied: copied.clone() }, fx);
        self.retired = Some(copied);
        true
    }

    /// The last sequence number that was given out on the own stream.
    pub(crate) fn last_seq(&self) -> u64 {
        self.next_seq - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{BATCH_FORMAT, SignedBatch};
    use crate::header::BatchHeader;
    use crate::id::Life;

    #[test]
    fn what_does_not_fit_a_context_goes_with_the_next_batches() {
        let stream = |n: u8| Stream { origin: NodeId([n; 16]), life: Life::default() };
        let mut publisher = Publisher::new(stream(5), None, VersionVector::new());
        let context: VersionVector =
            [(stream(1), 4), (stream(2), 7), (stream(5), 1)].into_iter().collect();
        let mut log = Log::new(BTreeSet::new(), 0, &Default::default());
        for n in [1, 2] {
            let batch = Batch {
                stream: stream(n),
                first_seq: 1,
                continues: None,
                lamport: 1,
                deps: VersionVector::new(),
                events: vec![
                    Event {
                        topic: "t".into(),
                        payload: bytes::Bytes::new(),
                        key: None,
                        idempotency: None,
                        time_ms: 0,
                        routing: Default::default(),
                    };
                    7
                ],
            };
            let (body, signature) = (batch.encode().unwrap(), Default::default());
            let signed = SignedBatch { format: BATCH_FORMAT, body, key: [0; 32], signature };
            log.append(&BatchHeader::of(&signed, &batch), None);
        }
        let mut carried = |context: &VersionVector| -> Vec<_> {
            publisher.delta(context, &log, 1).iter().map(|(s, n)| (s.origin.0[0], *n)).collect()
        };
        assert_eq!(carried(&context), [(2, 7)], "the newest first");
        let nothing = VersionVector::new();
        assert_eq!(carried(&nothing), [(1, 4)]);
        assert_eq!(carried(&nothing), []);
    }

    #[test]
    fn who_follows_all_names_the_newest_events() {
        let stream = |n: u8| Stream { origin: NodeId([n; 16]), life: Life::default() };
        let header = |n: u8, first_seq: u64, deps: &[(u8, u64)]| BatchHeader {
            stream: stream(n),
            first_seq,
            count: 1,
            parent: None,
            lamport: 1,
            deps: deps.iter().map(|(n, seq)| (stream(*n), *seq)).collect(),
            digest: Default::default(),
            bytes: 1,
            events: Vec::new(),
            keys: Vec::new(),
            idempotency: Vec::new(),
        };
        let mut log = Log::new(BTreeSet::new(), 0, &Default::default());
        let mut publisher = Publisher::new(stream(9), None, VersionVector::new());
        let mut carried = |log: &Log| -> Vec<_> {
            let carried = publisher.delta_to_all(log, 10);
            carried.iter().map(|(stream, seq)| (stream.origin.0[0], *seq)).collect()
        };
        // Three that follow each other, and one that follows the first alone.
        log.append(&header(1, 1, &[]), None);
        log.append(&header(2, 1, &[(1, 1)]), None);
        log.append(&header(3, 1, &[(2, 1)]), None);
        log.append(&header(4, 1, &[(1, 1)]), None);
        assert_eq!(carried(&log), [(3, 1), (4, 1)]);
        assert_eq!(carried(&log), []);
        log.append(&header(1, 2, &[(4, 1)]), None);
        assert_eq!(carried(&log), [(1, 2)]);
    }
}

//! Publishing: group commit, idempotency keys, and levels of durability.
//!
//! An event depends only on the cursor that its publisher presented. Depending on everything that its agent
//! has seen would name every publisher and delay it behind unrelated events.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::causality::absent::Absent;
use crate::causality::cursor::Cursor;
use crate::causality::vector::{STREAMS_MAX, VersionVector};
use crate::events::log::Log;
use crate::interface::effects::{Due, Effects};
use crate::interface::input::{Level, Publish};
use crate::interface::output::{DuplicateIdentity, Output, PublishError, Published};
use crate::records::event::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX, Batch, Event};
use crate::types::id::{Dot, NodeId, Stream};
use crate::types::time::Time;

/// Maximum encoded size of a causal context entry.
const CONTEXT_ENTRY_BYTES_MAX: usize = 32;

#[derive(Debug)]
enum State {
    /// Waiting for the log or for causal dependencies.
    Queued,
    /// The event's batch is being written.
    Writing(Dot),
    /// Locally durable, and waiting for replica acknowledgments.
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

#[derive(Debug)]
pub(crate) struct OwnBatch {
    pub(crate) batch: Batch,
    pub(crate) trace: Option<String>,
}

/// Locally published events that are not yet durable, and the requests that await a response.
#[derive(Debug)]
pub(crate) struct Publisher {
    /// The current stream incarnation, which starts with its first event.
    pub(crate) stream: Stream,
    next_seq: u64,
    /// This node's last event in the previous incarnation.
    previous: Option<Dot>,
    /// The causal context that the stream's batches have carried or implied so far. Shares the log's GC
    /// horizon.
    context: VersionVector,
    /// Dependencies deferred to later batches.
    deferred: VersionVector,
    /// Set while the current epoch is unknown, because peers reject events of an expired epoch.
    is_paused: bool,
    waiting: Vec<Waiting>,
    /// Causal dependencies that have not arrived.
    absent: Absent,
    requests: BTreeMap<u64, Request>,
    /// Requests by the event being written.
    writing: BTreeMap<Dot, Vec<u64>>,
    /// Idempotency keys of events queued or being written.
    keys: BTreeMap<[u8; 16], Option<Dot>>,
    retired: Option<DuplicateIdentity>,
    /// Request deadlines. A single timer is armed for the earliest.
    deadlines: BTreeSet<(Time, u64)>,
    armed_for: Option<Time>,
}

/// Checks an event against the limits. `waiting` is the number of pending publishes.
pub(crate) fn admit(
    event: &Event,
    level: Level,
    waiting: usize,
    fx: &Effects<'_>,
) -> Result<(), PublishError> {
    if let Some((subject, actual_bytes, bytes_max)) = event.oversized_field() {
        return Err(PublishError::TooLarge { subject, actual_bytes, bytes_max });
    }
    if event.topic.is_empty() {
        return Err(PublishError::EmptyTopic);
    }
    let (count_max, waiting_max) =
        (fx.config.publish.replicas_max, fx.config.publish.publish_waiting_max);
    match level {
        Level::Replicated { count } if count > count_max => {
            Err(PublishError::LevelTooHigh { actual: count, count_max })
        }
        _ if waiting >= waiting_max => Err(PublishError::QueueFull { waiting, waiting_max }),
        _ => Ok(()),
    }
}

impl Publisher {
    /// `previous` is the last event that an earlier boot wrote, and `context` is that event's causal context.
    pub(crate) fn new(stream: Stream, previous: Option<Dot>, context: VersionVector) -> Publisher {
        Publisher {
            stream,
            next_seq: 1,
            previous,
            context,
            deferred: VersionVector::new(),
            is_paused: false,
            waiting: Vec::new(),
            absent: Absent::default(),
            requests: BTreeMap::new(),
            writing: BTreeMap::new(),
            keys: BTreeMap::new(),
            retired: None,
            deadlines: BTreeSet::new(),
            armed_for: None,
        }
    }

    /// Handles a publish request. Responds immediately, once the event is durable, or on timeout.
    pub(crate) fn publish(
        &mut self,
        publish: Publish,
        (log, staged): (&Log, &VersionVector),
        confirmed: impl FnOnce(&Dot) -> BTreeSet<NodeId>,
        fx: &mut Effects<'_>,
    ) {
        let Publish { request, event, mut context, level, timeout, trace, .. } = publish;
        if let Err(error) = self.check(&event, level, fx) {
            fx.out.push(Output::Published { request, result: Err(error) });
            return;
        }
        let deadline = fx.now.plus(timeout.min(fx.config.publish.publish_timeout_max));
        let (key, id) = (event.idempotency, event.forwarded_id());
        // A retry returns the original event and writes nothing.
        let first = key.and_then(|key| log.keys.published(&key)).or_else(|| {
            let copy = Self::other_host_copy(&event, level, log)?;
            // The next batch depends on that copy, to preserve publish order.
            self.deferred.advance(copy.stream, copy.seq);
            Some(copy)
        });
        if let Some(dot) = first {
            let state = State::Confirming(dot, confirmed(&dot));
            self.requests.insert(request, Request { deadline, level, retry: true, id, state });
            self.try_complete(request, fx);
        } else if let Some(in_flight) = key.and_then(|key| self.keys.get(&key).copied()) {
            let state = match in_flight {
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
            if let Err(error) = self.check_capacity(log, staged, fx) {
                fx.out.push(Output::Published { request, result: Err(error) });
                return;
            }
            if let Some(key) = key {
                self.keys.insert(key, None);
            }
            if let Some(context) = &mut context {
                let wait = (fx.now, fx.config.publish.context_wait_max);
                self.absent.remove_lost(context, (&log.incarnations, &log.vector), wait);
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

    /// Returns whether [`Self::publish`] would answer with an earlier event, and so needs no room in the log.
    pub(crate) fn is_retry(&self, Publish { event, level, .. }: &Publish, log: &Log) -> bool {
        let is_known = |key| log.keys.published(&key).is_some() || self.keys.contains_key(&key);
        event.idempotency.is_some_and(is_known)
            || Self::other_host_copy(event, *level, log).is_some()
    }

    /// Returns another host's copy of a forwarded event that is retried after a failover. Peers acknowledge only
    /// this node's events, so replicated levels write a new copy instead.
    fn other_host_copy(event: &Event, level: Level, log: &Log) -> Option<Dot> {
        let key =
            (level == Level::Local && event.has_derived_key()).then(|| event.scoped_key())??;
        log.first_copy(&key).filter(|dot| dot.stream.incarnation.epoch >= log.vector.horizon())
    }

    /// Orders the next batch after every event in the log.
    pub(crate) fn depend_on_log(&mut self, log: &Log) {
        self.deferred.join(log.frontier.events());
    }

    fn check(&self, event: &Event, level: Level, fx: &Effects<'_>) -> Result<(), PublishError> {
        match &self.retired {
            Some(cause) => Err(PublishError::KeyRetired { cause: cause.clone() }),
            None => admit(event, level, self.requests.len(), fx),
        }
    }

    fn check_capacity(
        &self,
        log: &Log,
        staged: &VersionVector,
        fx: &Effects<'_>,
    ) -> Result<(), PublishError> {
        let (events_max, bytes_max) =
            (fx.config.retention.log_events_max, fx.config.retention.log_bytes_max);
        if log.is_full(events_max, bytes_max) {
            let (events, bytes) = (log.events, log.bytes);
            return Err(PublishError::LogFull { events, bytes, events_max, bytes_max });
        }
        self.check_stream(staged)
    }

    /// Checks that this node's stream is already in `staged` or fits within the stream limit.
    fn check_stream(&self, staged: &VersionVector) -> Result<(), PublishError> {
        if staged.get(&self.stream) == 0 && staged.len() >= STREAMS_MAX {
            let (actual, streams_max) = (staged.len(), STREAMS_MAX);
            return Err(PublishError::StreamLimit { actual, streams_max });
        }
        Ok(())
    }

    /// Rejects queued publishes if other nodes have since exhausted the stream limit.
    pub(crate) fn enforce_stream_limit(&mut self, staged: &VersionVector, fx: &mut Effects<'_>) {
        if let Err(error) = self.check_stream(staged) {
            self.reject_waiting(&error, fx);
        }
    }

    fn reject_waiting(&mut self, error: &PublishError, fx: &mut Effects<'_>) {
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

    /// Advances to `epoch`. The next event starts a new stream incarnation.
    pub(crate) fn enter_epoch(&mut self, epoch: u32) {
        if epoch > self.stream.incarnation.epoch {
            let last = Dot { stream: self.stream, seq: self.last_seq() };
            self.previous = if last.seq > 0 { Some(last) } else { self.previous };
            self.stream.incarnation.epoch = epoch;
            self.next_seq = 1;
        }
    }

    /// Expires the streams below `horizon`. A new incarnation whose predecessor expired resends its full
    /// context.
    pub(crate) fn expire(&mut self, horizon: u32) {
        let old = self.previous.take_if(|previous| previous.stream.incarnation.epoch < horizon);
        if old.is_some() && self.last_seq() == 0 {
            self.context = VersionVector::new();
        }
        self.context.raise_horizon(horizon);
        self.deferred.raise_horizon(horizon);
        self.absent.expire(horizon);
    }

    pub(crate) fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Resumes writes, once the current epoch is known or there is no peer to learn it from.
    pub(crate) fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Drains the events that are ready to be written into batches, in publish order.
    pub(crate) fn take_batches(
        &mut self,
        log: &Log,
        mut lamport: u64,
        context_max: usize,
    ) -> Vec<OwnBatch> {
        if self.is_paused {
            return Vec::new();
        }
        let mut ready = Vec::new();
        for waiting in std::mem::take(&mut self.waiting) {
            match waiting
                .context
                .as_ref()
                .map(|c| log.incarnations.resolve(c, &log.vector))
                .transpose()
            {
                Ok(context) => ready.push((waiting, context)),
                Err(_ahead) => self.waiting.push(waiting),
            }
        }
        let has_deps = !self.deferred.is_empty() || ready.iter().any(|(_, seen)| seen.is_some());
        let mut ready = ready.into_iter().peekable();
        let mut batches = Vec::new();
        while ready.peek().is_some() {
            // A malicious origin may have saturated the clock. Ties are then broken by origin.
            lamport = lamport.saturating_add(1);
            let first_seq = self.next_seq;
            let mut batch = Batch {
                stream: self.stream,
                first_seq,
                continues: (self.previous)
                    .filter(|_| first_seq == 1)
                    // Peers may have restored further events of an earlier boot.
                    .map(|b| (b.stream.incarnation, b.seq.max(log.vector.get(&b.stream)))),
                lamport,
                deps: VersionVector::new(),
                events: Vec::new(),
            };
            if let Some(parent) = batch.parent() {
                self.context.advance(parent.stream, parent.seq);
            }
            // The largest event leaves room for fewer dependencies, if its agent has many channel names.
            let first_bytes = ready.peek().map_or(0, |(first, _)| first.event.encoded_bytes_max());
            let room_bytes = BATCH_BYTES_MAX.saturating_sub(128 + first_bytes);
            let context_max = context_max.min(room_bytes / CONTEXT_ENTRY_BYTES_MAX);
            // No context is ahead of the log here, so this bounds what the batch will carry.
            let deps = match has_deps {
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
                    // An event without a cursor has no causal dependencies.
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
        if let Some(in_flight) = key.and_then(|key| self.keys.get_mut(&key)) {
            *in_flight = Some(dot);
        }
        for request in &requests {
            if let Some(request) = self.requests.get_mut(request) {
                request.state = State::Writing(dot);
            }
        }
        self.writing.insert(dot, requests);
    }

    /// Returns the part of `context` that earlier batches did not carry. Beyond `entries_max`, keeps the
    /// newest events, which imply most others, and defers the rest to later batches.
    fn delta(&mut self, context: &VersionVector, log: &Log, entries_max: usize) -> VersionVector {
        let mut deps = std::mem::take(&mut self.deferred);
        deps.join(context);
        let deps = log.incarnations.compress(&deps.delta_from(&self.context));
        let others = deps.iter().filter(|(stream, _)| **stream != self.stream);
        let mut deps: Vec<(Stream, u64)> = others.map(|(stream, seq)| (*stream, *seq)).collect();
        if deps.len() > entries_max {
            let position = |(stream, seq): &(Stream, u64)| {
                Reverse(log.locate(&Dot { stream: *stream, seq: *seq }).map(|found| found.position))
            };
            deps.sort_by_cached_key(position);
            self.deferred = deps.split_off(entries_max).into_iter().collect();
        }
        let delta: VersionVector = deps.into_iter().collect();
        self.context.join(&log.incarnations.expand(&delta));
        delta
    }

    /// Like [`Self::delta`], for all delivered events. The log's frontier implies the rest.
    fn delta_to_all(&mut self, log: &Log, entries_max: usize) -> VersionVector {
        // The frontier implies all deferred dependencies.
        self.deferred = VersionVector::new();
        let delta = self.delta(log.frontier.events(), log, entries_max);
        if self.deferred.is_empty() {
            self.context.clone_from(&log.vector);
        }
        delta
    }

    /// Completes the requests in `batch` that need only local durability. Returns whether any request needs
    /// replica acknowledgments.
    pub(crate) fn on_durable(&mut self, batch: &Batch, fx: &mut Effects<'_>) -> bool {
        let mut needs_ack = false;
        for (index, event) in batch.events.iter().enumerate() {
            let dot = batch.dot(index);
            if let Some(key) = event.idempotency {
                self.keys.remove(&key);
            }
            for id in self.writing.remove(&dot).unwrap_or_default() {
                if let Some(request) = self.requests.get_mut(&id) {
                    request.state = State::Confirming(dot, BTreeSet::new());
                    needs_ack |= matches!(request.level, Level::Replicated { .. });
                    self.try_complete(id, fx);
                }
            }
        }
        needs_ack
    }

    /// Records that `node` has persisted `stream` up to `seq`.
    pub(crate) fn on_ack(&mut self, node: NodeId, stream: Stream, seq: u64, fx: &mut Effects<'_>) {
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
            self.try_complete(id, fx);
        }
    }

    /// Discards the acknowledgments of `node` for the publishes that still wait.
    pub(crate) fn revoke_acks(&mut self, node: NodeId) {
        for request in self.requests.values_mut() {
            if let State::Confirming(_, nodes) = &mut request.state {
                nodes.remove(&node);
            }
        }
    }

    /// Returns the oldest event whose publish waits for replicas.
    pub(crate) fn oldest_unconfirmed(&self) -> Option<Dot> {
        let dot = |request: &Request| match request.state {
            State::Confirming(dot, _) => Some(dot),
            _ => None,
        };
        self.requests.values().filter_map(dot).min()
    }

    /// Records that `node` has persisted every locally durable event.
    pub(crate) fn on_ack_all(&mut self, node: NodeId, fx: &mut Effects<'_>) {
        let mut touched = Vec::new();
        for (id, request) in &mut self.requests {
            if let State::Confirming(_, nodes) = &mut request.state
                && nodes.insert(node)
            {
                touched.push(*id);
            }
        }
        touched.into_iter().for_each(|id| self.try_complete(id, fx));
    }

    fn try_complete(&mut self, id: u64, fx: &mut Effects<'_>) {
        let Some(request) = self.requests.get(&id) else { return };
        let State::Confirming(dot, nodes) = &request.state else { return };
        let (dot, level, retry) = (*dot, request.level, request.retry);
        let published = Published { dot, id: request.id.unwrap_or(dot), level, retry };
        // The event has since expired on all nodes. A retry writes it again.
        if dot.stream.incarnation.epoch < self.context.horizon() {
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

    fn arm(&mut self, fx: &mut Effects<'_>) {
        let Some((earliest, _)) = self.deadlines.first() else { return };
        if self.armed_for.is_none_or(|armed| *earliest < armed) {
            self.armed_for = Some(*earliest);
            fx.arm(earliest.since(fx.now), Due::Publish);
        }
    }

    /// Fails all requests whose deadline has passed.
    pub(crate) fn on_timer(&mut self, log: &Log, fx: &mut Effects<'_>) {
        self.armed_for = None;
        while let Some((_, id)) = self.deadlines.first().copied().filter(|(at, _)| *at <= fx.now) {
            self.timeout(id, log, fx);
        }
        self.arm(fx);
    }

    fn timeout(&mut self, id: u64, log: &Log, fx: &mut Effects<'_>) {
        let Some(request) = self.remove(id) else { return };
        let required = match request.level {
            Level::Local => 0,
            Level::Replicated { count } => count,
        };
        let error = match request.state {
            State::Writing(dot) => PublishError::Timeout { dot, confirmed: 0, required },
            State::Confirming(dot, nodes) => {
                let confirmed = u8::try_from(nodes.len()).unwrap_or(u8::MAX);
                PublishError::Timeout { dot, confirmed, required }
            }
            State::Queued => self.unqueue(id, log, fx),
        };
        fx.out.push(Output::Published { request: id, result: Err(error) });
    }

    /// Cancels a queued publish, and returns the error to report.
    fn unqueue(&mut self, id: u64, log: &Log, fx: &Effects<'_>) -> PublishError {
        let index = self.waiting.iter().position(|waiting| waiting.requests.contains(&id));
        let mut ahead = None;
        if let Some(waiting) = index.and_then(|index| self.waiting.get_mut(index)) {
            if let Some(context) = &waiting.context {
                ahead = log.incarnations.resolve(context, &log.vector).err();
                self.absent.track(log.incarnations.missing(context, &log.vector), fx.now);
            }
            waiting.requests.retain(|request| *request != id);
        }
        let empty = |waiting: &Waiting| waiting.requests.is_empty();
        for abandoned in self.waiting.extract_if(.., |waiting| empty(waiting)) {
            if let Some(key) = abandoned.event.idempotency {
                self.keys.remove(&key);
            }
        }
        match ahead {
            Some(streams) => PublishError::ContextAhead { streams },
            // The previous disk write did not complete in time.
            None => PublishError::QueueFull {
                waiting: self.requests.len(),
                waiting_max: fx.config.publish.publish_waiting_max,
            },
        }
    }

    /// Stops publishing, because another node uses this node's key. Returns false if already retired.
    pub(crate) fn retire(&mut self, cause: DuplicateIdentity, fx: &mut Effects<'_>) -> bool {
        if self.retired.is_some() {
            return false;
        }
        self.reject_waiting(&PublishError::KeyRetired { cause: cause.clone() }, fx);
        self.retired = Some(cause);
        true
    }

    /// Returns the last sequence number assigned on this node's stream.
    pub(crate) fn last_seq(&self) -> u64 {
        self.next_seq - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::event::{BATCH_FORMAT, SignedBatch};
    use crate::records::header::BatchHeader;
    use crate::types::id::Incarnation;

    #[test]
    fn excess_dependencies_are_deferred_to_later_batches() {
        let stream =
            |n: u8| Stream { origin: NodeId([n; 16]), incarnation: Incarnation::default() };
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
        let mut next_deps = |context: &VersionVector| -> Vec<_> {
            publisher.delta(context, &log, 1).iter().map(|(s, n)| (s.origin.0[0], *n)).collect()
        };
        assert_eq!(next_deps(&context), [(2, 7)], "the newest first");
        let empty = VersionVector::new();
        assert_eq!(next_deps(&empty), [(1, 4)]);
        assert_eq!(next_deps(&empty), []);
    }

    #[test]
    fn dependency_on_whole_log_is_encoded_as_frontier() {
        let stream =
            |n: u8| Stream { origin: NodeId([n; 16]), incarnation: Incarnation::default() };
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
        let mut next_deps = |log: &Log| -> Vec<_> {
            let next_deps = publisher.delta_to_all(log, 10);
            next_deps.iter().map(|(stream, seq)| (stream.origin.0[0], *seq)).collect()
        };
        // A causal chain of three events, and a fourth that depends only on the first.
        log.append(&header(1, 1, &[]), None);
        log.append(&header(2, 1, &[(1, 1)]), None);
        log.append(&header(3, 1, &[(2, 1)]), None);
        log.append(&header(4, 1, &[(1, 1)]), None);
        assert_eq!(next_deps(&log), [(3, 1), (4, 1)]);
        assert_eq!(next_deps(&log), []);
        log.append(&header(1, 2, &[(4, 1)]), None);
        assert_eq!(next_deps(&log), [(1, 2)]);
    }
}

//! Simulated consumers. One kind stores its cursor on the node; the other commits it together with
//! its effects and moves between nodes.

use std::time::Duration;

use cairn_core::{ConsumerError, Gap, Input, Instance, Privilege, SessionId, Subscription};
use cairn_gossip::{Cursor, VersionVector};

use super::bugs::Bug;
use super::coordinator::CHANNEL;
use super::publisher::REGIONS;
use super::rng::Rng;
use super::world::{InFlightDelivery, SimEvent, World};
use crate::history::{CursorMode, Observation, dots};

#[derive(Debug)]
pub(crate) struct Consumer {
    name: String,
    cursor_mode: CursorMode,
    node: usize,
    /// Whether the next session must open at `node`.
    is_pinned: bool,
    instance: Instance,
    /// The node and subscription of a hung instance that this one replaced.
    hung: Option<(usize, Subscription)>,
    topics: Vec<String>,
    channels: Vec<String>,
    session: Option<SessionId>,
    opened: bool,
    /// The cursor committed with the last effect; `None` before the first session.
    cursor: Option<Cursor>,
    /// The processed events as a version vector, for the checkers.
    processed: VersionVector,
    ack_planned: bool,
    wake_id: u32,
    /// Whether the consumer long-polls: it ends each session after [`POLL`] until the faults end.
    polls: bool,
    /// Whether this session has had no delivery.
    is_empty: bool,
    /// The node and its boot that got the last request before the first session.
    asked: Option<(usize, u32)>,
}

impl Consumer {
    /// Returns the events received so far, for use as a causal context.
    pub(crate) fn seen(&self) -> (Cursor, VersionVector) {
        // Drop the GC horizon: other nodes may still receive events that expired at the cursor's node.
        let processed = self.processed.iter().map(|(stream, seq)| (*stream, *seq)).collect();
        (self.cursor.clone().unwrap_or_default(), processed)
    }

    fn subscription(&self) -> Subscription {
        Subscription {
            name: self.name.clone(),
            cursor: self.cursor.clone().filter(|_| self.cursor_mode == CursorMode::WithEffect),
            topics: self.topics.clone(),
            channels: self.channels.clone(),
            instance: Some(self.instance),
            ..Subscription::default()
        }
    }

    pub(crate) fn is_streaming(&self) -> bool {
        self.session.is_some() && self.opened
    }
}

/// An unconfirmed ack.
#[derive(Clone, Debug)]
pub(crate) struct PendingAck {
    consumer: usize,
    cursor: VersionVector,
}

/// Timeout for opening a session, after which the consumer retries.
const OPEN_TIMEOUT: Duration = Duration::from_secs(12);
/// Duration of a long poll; shorter than any timeout in a node.
const POLL: Duration = Duration::from_secs(3);
/// Maximum number of consumers, beyond one for each node, up to which restarts add new ones.
const ROAMING_MAX: usize = 4;
/// The request id of an ack that a reader's token sends for a game's consumer.
const READERS_ACK: u64 = u64::MAX;

impl World {
    pub(super) fn add_consumers(&mut self) {
        let nodes = self.nodes.len();
        // A replaced host loses the cursors that it stores. One with backups is never replaced.
        let node_cursors = match (self.faults.loses_disks, self.config.is_elastic) {
            (true, _) => usize::from(self.has_backups()),
            (_, true) => self.faults.stable_nodes,
            _ => nodes,
        };
        let has_poller = self.faults.loses_disks && self.config.epoch.is_none();
        for index in 0..node_cursors + 2 + usize::from(has_poller) {
            let roams = index >= node_cursors;
            // One consumer filters by topic. Other topics count as delivered for it.
            let topics = match index {
                1 => vec!["spawn".to_owned(), "timer".to_owned()],
                _ => Vec::new(),
            };
            let cursor_mode = if roams { CursorMode::WithEffect } else { CursorMode::ByNode };
            self.add_consumer(cursor_mode, index % nodes, topics).polls = index == node_cursors + 2;
            // One consumer of each kind serves a region, besides the timer's channel.
            if index == node_cursors + 1 || index == 2 && !roams {
                self.select_region(index, REGIONS[usize::from(roams)]);
            }
        }
        if self.config.has_disasters {
            self.add_consumer(CursorMode::WithEffect, 0, vec!["quiet".to_owned()]);
        }
    }

    fn select_region(&mut self, index: usize, region: &str) {
        self.consumers[index].channels = vec![CHANNEL.to_owned(), format!("lobby/{region}")];
        let names = vec![region.to_owned()];
        self.record(Observation::NamesSelected { consumer: index as u32, names });
    }

    fn add_consumer(
        &mut self,
        cursor_mode: CursorMode,
        node: usize,
        topics: Vec<String>,
    ) -> &mut Consumer {
        let index = self.consumers.len();
        self.consumers.push(Consumer {
            name: format!("consumer-{index}"),
            cursor_mode,
            node,
            is_pinned: false,
            instance: Instance { number: 1, resumes: false },
            hung: None,
            topics,
            channels: Vec::new(),
            session: None,
            opened: false,
            cursor: None,
            processed: VersionVector::new(),
            ack_planned: false,
            wake_id: 0,
            polls: false,
            is_empty: true,
            asked: None,
        });
        let first = Duration::from_millis(self.rng.between(100, 3_000));
        self.wake_consumer_in(index, first);
        &mut self.consumers[index]
    }

    /// Adds a game that has lost its cursor. See [`Observation::SuccessorAdded`].
    pub(super) fn add_successor(&mut self, node: usize, within: Option<VersionVector>) {
        self.record(Observation::SuccessorAdded { consumer: self.consumers.len() as u32, within });
        self.add_consumer(CursorMode::WithEffect, node, Vec::new()).is_pinned = true;
    }

    /// Adds a game that subscribes as its node restarts, while another node publishes.
    pub(super) fn add_newcomer(&mut self, node: usize) {
        let (index, count) = (self.consumers.len(), self.nodes.len());
        let has_room = (count..count + ROAMING_MAX).contains(&index) && !self.config.is_elastic;
        if has_room && self.nodes[node].boot > 1 && !self.faults.loses_disks && !self.faults_ended {
            self.add_consumer(CursorMode::WithEffect, node, Vec::new()).is_pinned = true;
            self.wake_consumer_in(index, Duration::ZERO);
            let delay = self.rng.duration((Duration::ZERO, self.faults.latency.1));
            self.wake_publisher_in((node + 1) % count, delay);
        }
    }

    pub(super) fn send_consumer_to(&mut self, node: usize) {
        (self.consumers[0].node, self.consumers[0].is_pinned) = (node, true);
        self.lose_session(0);
    }

    /// Replaces the first consumer with a new instance at the same node, as if it had hung. The next call
    /// wakes the old instance, if that node has stored the change.
    pub(super) fn hang_or_wake(&mut self) -> bool {
        let (session, consumer) = (self.next_request_id(), &mut self.consumers[0]);
        let Some((node, subscription)) = consumer.hung.take() else {
            let node = consumer.node;
            consumer.hung = consumer.is_streaming().then(|| (node, consumer.subscription()));
            consumer.instance = Instance { number: consumer.instance.number + 1, resumes: false };
            self.send_consumer_to(node);
            return false;
        };
        let owner = self.nodes[node].disk.owners.get(&consumer.name);
        let wakes = owner.is_some_and(|owner| owner.current == Some(consumer.instance.number));
        if wakes {
            self.replaced_sessions.insert(session);
            self.handle(node, Input::Open { session, subscription, wall_ms: self.wall_ms(node) });
        }
        wakes
    }

    fn wake_consumer_in(&mut self, index: usize, delay: Duration) {
        let consumer = &mut self.consumers[index];
        consumer.wake_id += 1;
        let wake = consumer.wake_id;
        self.after(delay, SimEvent::Consumer { index, wake });
    }

    /// Opens a session when there is none.
    pub(super) fn wake_consumer(&mut self, index: usize, wake: u32) {
        if self.consumers[index].wake_id == wake && self.consumers[index].polls {
            self.end_poll(index);
        }
        let consumer = &self.consumers[index];
        if consumer.wake_id != wake || consumer.is_streaming() {
            return;
        }
        // After the faults end, stay at one node: each node detects permanent loss by its own timeout.
        if consumer.cursor_mode == CursorMode::WithEffect
            && !self.faults_ended
            && !consumer.is_pinned
        {
            let node = self.rng.below(self.nodes.len());
            self.consumers[index].node = node;
        }
        let node = self.consumers[index].node;
        if !self.nodes[node].is_up() || self.delays_game(index) {
            let delay = self.rng.around(Duration::from_millis(500));
            self.wake_consumer_in(index, delay);
            return;
        }
        let (consumer, asked) = (&mut self.consumers[index], (node, self.nodes[node].boot));
        if consumer.cursor.is_none() && consumer.asked.replace(asked) != Some(asked) {
            self.record(Observation::Subscribed { consumer: index as u32 });
        }
        let session = self.next_request_id();
        let consumer = &mut self.consumers[index];
        if let Some(older) = consumer.session.replace(session) {
            self.sessions.remove(&older);
        }
        consumer.opened = false;
        consumer.ack_planned = false;
        consumer.is_empty = true;
        let timeout = if consumer.polls { POLL } else { OPEN_TIMEOUT };
        let open = Input::Open {
            session,
            subscription: consumer.subscription(),
            wall_ms: self.wall_ms(node),
        };
        self.sessions.insert(session, index);
        self.trace.fold(self.now, 13, index as u64, session);
        self.wake_consumer_in(index, timeout);
        self.ack_as_reader(index, node);
        self.handle(node, open);
    }

    /// Tries to move a game's stored cursor with a reader's token. A node must refuse, also after a crash.
    fn ack_as_reader(&mut self, index: usize, node: usize) {
        let name = self.consumers[index].name.clone();
        let Some(cursor) = self.nodes[node].disk.cursors.get(&name).cloned() else { return };
        let privilege = Privilege { is_reader: true, scope: None };
        self.handle(
            node,
            Input::Ack { request: READERS_ACK, name, cursor, instance: None, privilege },
        );
    }

    fn end_poll(&mut self, index: usize) {
        let consumer = &mut self.consumers[index];
        consumer.polls = !self.faults_ended;
        let Some(session) = consumer.session.take() else { return };
        let (node, is_empty) = (consumer.node, consumer.is_empty);
        let agent = self.nodes[node].agent.as_ref();
        let has_backlog =
            agent.is_some_and(|agent| !consumer.processed.dominates(agent.delivered()));
        if is_empty {
            self.record(Observation::EmptyPage { consumer: index as u32, has_backlog });
        }
        self.sessions.remove(&session);
        self.handle(node, Input::Close { session });
    }

    /// Simulates the polling consumer receiving a final event from a host that is lost before replicating it.
    pub(super) fn strand_poller(&mut self, host: usize) {
        let Some(index) = self.consumers.iter().position(|consumer| consumer.polls) else { return };
        let Some(agent) = &self.nodes[host].agent else { return };
        let (stream, consumer) = (agent.replica().stream(), &mut self.consumers[index]);
        let seq = agent.delivered().get(&stream);
        // The consumer must have the host's earlier events, and the host must have begun its stream.
        if seq > 0
            && consumer.processed.get(&stream) == seq
            && agent.delivered().dominates(&consumer.processed)
        {
            consumer.processed.advance(stream, seq + 1);
            consumer.cursor = Some(agent.replica().incarnations().cursor(&consumer.processed));
            self.lose_session(index);
        }
    }

    pub(super) fn on_session_opened(
        &mut self,
        node: usize,
        session: SessionId,
        cursor: Cursor,
        gap: Option<Gap>,
    ) {
        if self.replaced_sessions.remove(&session) {
            self.violate(
                "I1",
                format!("a replaced consumer resumed from its old cursor at node {node}"),
            );
        }
        let Some(index) = self.sessions.get(&session).copied() else {
            return;
        };
        let consumer = &mut self.consumers[index];
        if consumer.session != Some(session) {
            return;
        }
        let mut seen = self.nodes[node].seen(&cursor).unwrap_or_default();
        let mut skipped = Vec::new();
        if gap.is_some() {
            skipped.extend(seen.missing_from(&consumer.processed).iter().flat_map(dots));
            skipped.retain(|dot| self.nodes[node].may_skip(dot, &cursor));
        }
        // A node that is behind cannot resolve the whole cursor.
        for other in self.nodes.iter().filter_map(|other| other.seen(&cursor)) {
            other.iter().for_each(|(stream, seq)| seen.advance(*stream, *seq));
        }
        let is_restored = self.backups.explains_gap(index, gap);
        if is_restored {
            skipped = Vec::from_iter(seen.missing_from(&consumer.processed).iter().flat_map(dots));
        }
        if consumer.cursor_mode == CursorMode::WithEffect {
            seen.join(&consumer.processed);
        }
        (consumer.processed, consumer.opened) = (seen, true);
        (consumer.is_pinned, consumer.instance.resumes) = (false, true);
        let is_first = consumer.cursor.replace(cursor).is_none();
        let observation = Observation::SessionOpened {
            consumer: index as u32,
            session,
            node: self.nodes[node].host,
            keeping: consumer.cursor_mode,
            from: is_first.then(|| consumer.processed.clone()),
            topics: consumer.topics.clone(),
        };
        if is_first && gap.is_some() && !self.has(Bug::FirstGapIsDropped) {
            let (consumer, skipped) = (index as u32, Vec::new());
            self.record(Observation::Gap { consumer, skipped, count: None });
        }
        self.record(observation);
        // Without a disaster or a restore, a gap never justifies a missing event.
        let is_justified = (self.config.has_disasters || is_restored) && !is_first;
        if let Some(Gap { events }) = gap.filter(|_| is_justified) {
            self.record(Observation::Gap { consumer: index as u32, skipped, count: events });
        }
    }

    pub(super) fn on_session_closed(&mut self, session: SessionId, reason: &ConsumerError) {
        let Some(index) = self.sessions.remove(&session) else {
            return;
        };
        self.trace.log(self.now, || format!("session {session} of consumer {index}: {reason}"));
        if self.consumers[index].session == Some(session) {
            self.record(Observation::SessionFailed { consumer: index as u32 });
            self.lose_session(index);
        }
        if *reason == ConsumerError::CursorHeld {
            self.declare_restore();
        }
    }

    /// Drops a consumer's session and schedules a reconnect.
    fn lose_session(&mut self, index: usize) {
        let consumer = &mut self.consumers[index];
        if let Some(session) = consumer.session.take() {
            self.sessions.remove(&session);
        }
        self.consumers[index].opened = false;
        let delay_ms_max = if self.faults_ended { 200 } else { 2_000 };
        let delay = Duration::from_millis(self.rng.between(1, delay_ms_max));
        self.wake_consumer_in(index, delay);
    }

    pub(super) fn deliver(&mut self, index: usize, session: SessionId, message: InFlightDelivery) {
        let consumer = &mut self.consumers[index];
        // A delivery that arrives after its session broke has no effect and does not move the cursor.
        if consumer.session != Some(session) {
            return;
        }
        let InFlightDelivery { delivery, payload, topic, key } = message;
        consumer.processed.advance(delivery.dot.stream, delivery.dot.seq);
        consumer.cursor = Some(delivery.cursor);
        consumer.is_empty = false;
        let needs_ack = !std::mem::replace(&mut consumer.ack_planned, true);
        self.last_progress = self.now;
        self.counts.delivered += 1;
        self.trace.fold(self.now, 14, index as u64, delivery.dot.seq ^ payload);
        self.record(Observation::Delivered {
            consumer: index as u32,
            session,
            dot: delivery.dot,
            payload,
            topic,
            key,
        });
        if needs_ack {
            let delay = Duration::from_millis(self.rng.between(1, 150));
            self.after(delay, SimEvent::AckNow { index, session });
        }
    }

    pub(super) fn ack_now(&mut self, index: usize, session: SessionId) {
        let request = self.next_request_id();
        let consumer = &mut self.consumers[index];
        if consumer.session != Some(session) {
            return;
        }
        consumer.ack_planned = false;
        let (node, name) = (consumer.node, consumer.name.clone());
        let cursor = consumer.cursor.clone().unwrap_or_default();
        let sent = PendingAck { consumer: index, cursor: consumer.processed.clone() };
        self.acking.insert(request, sent);
        self.trace.fold(self.now, 15, index as u64, request);
        let ack = Input::Ack {
            request,
            name,
            cursor,
            instance: Some(self.consumers[index].instance.number),
            privilege: Privilege::default(),
        };
        self.handle(node, ack);
    }

    pub(super) fn on_acked(&mut self, node: usize, request: u64, is_stored: bool) {
        if request == READERS_ACK && is_stored {
            self.violate("I2", format!("a reader's token moved a game's cursor at node {node}"));
        }
        let Some(sent) = self.acking.remove(&request) else {
            return;
        };
        // A consumer that presents its own cursor has a stronger guarantee than acks provide.
        if is_stored && self.consumers[sent.consumer].cursor_mode == CursorMode::ByNode {
            self.backups.on_acked(sent.consumer, &sent.cursor);
            self.record(Observation::Acked {
                consumer: sent.consumer as u32,
                node: self.nodes[node].host,
                cursor: sent.cursor,
            });
        }
    }

    /// Breaks a random session's connection. The node may detect it late, even after a reconnect.
    pub(super) fn cut_session(&mut self, rng: &mut Rng) -> bool {
        let index = rng.below(self.consumers.len());
        let consumer = &self.consumers[index];
        let Some(session) = consumer.session else {
            return false;
        };
        let node = consumer.node;
        let boot = self.nodes[node].boot;
        self.lose_session(index);
        let delay = Duration::from_millis(self.rng.between(0, 3_000));
        let closed = SimEvent::CloseSession { node, boot, session };
        self.after(delay, closed);
        true
    }

    pub(super) fn drop_sessions_of(&mut self, node: usize) {
        for index in 0..self.consumers.len() {
            let consumer = &self.consumers[index];
            if consumer.node == node && consumer.session.is_some() {
                self.lose_session(index);
            }
        }
    }
}

//! Simulated consumers. One kind stores its cursor on the node; the other commits it together with
//! its effects and moves between nodes.

use std::time::Duration;

use cairn_core::{ConsumerError, Gap, Input, Instance, SessionId, Subscription};
use cairn_gossip::{Cursor, VersionVector};

use super::chance::Chance;
use super::world::{Given, Happening, World};
use crate::history::{Happened, Keeping, dots};

/// One consumer.
#[derive(Debug)]
pub(crate) struct Consumer {
    name: String,
    keeping: Keeping,
    node: usize,
    /// Its next session is at `node`.
    stays: bool,
    instance: Instance,
    /// The node and the state of an instance that it has replaced.
    hung: Option<(usize, Subscription)>,
    topics: Vec<String>,
    session: Option<SessionId>,
    opened: bool,
    /// Where it is, as the node said with the last effect; none before its first session.
    cursor: Option<Cursor>,
    /// What it has done: the same for the checkers.
    done: VersionVector,
    ack_planned: bool,
    wake: u32,
    /// Whether it ends each session after [`POLL`], until the faults are over.
    polls: bool,
    /// Whether this session has had no delivery.
    is_empty: bool,
}

impl Consumer {
    /// What it has been given so far: the causal context of what it publishes.
    pub(crate) fn seen(&self) -> (Cursor, VersionVector) {
        // Nodes may still be given what the cursor's node has forgotten.
        let done = self.done.iter().map(|(stream, seq)| (*stream, *seq)).collect();
        (self.cursor.clone().unwrap_or_default(), done)
    }

    fn subscription(&self) -> Subscription {
        Subscription {
            name: self.name.clone(),
            cursor: self.cursor.clone().filter(|_| self.keeping == Keeping::WithEffect),
            topics: self.topics.clone(),
            instance: Some(self.instance),
            ..Subscription::default()
        }
    }

    pub(crate) fn is_streaming(&self) -> bool {
        self.session.is_some() && self.opened
    }
}

/// An ack on its way.
#[derive(Clone, Debug)]
pub(crate) struct AckSent {
    consumer: usize,
    cursor: VersionVector,
}

/// How long a consumer waits for a session before it asks elsewhere.
const PATIENCE: Duration = Duration::from_secs(12);
/// The length of a long poll: shorter than any wait of a node.
const POLL: Duration = Duration::from_secs(3);

impl World {
    pub(super) fn add_consumers(&mut self) {
        let nodes = self.nodes.len();
        // A host that is replaced takes along what it was trusted with.
        let trusting = match (self.faults.loses_disks, self.config.is_elastic) {
            (true, _) => 0,
            (_, true) => self.faults.steady,
            _ => nodes,
        };
        let has_poller = self.faults.loses_disks && self.config.epoch.is_none();
        for index in 0..trusting + 2 + usize::from(has_poller) {
            let wanders = index >= trusting;
            // One looks only at some topics: the others count as delivered for it.
            let topics = match index {
                1 => vec!["spawn".to_owned(), "timer".to_owned()],
                _ => Vec::new(),
            };
            let keeping = if wanders { Keeping::WithEffect } else { Keeping::ByNode };
            self.add_consumer(keeping, index % nodes, topics).polls = index == trusting + 2;
        }
        if self.config.has_disasters {
            self.add_consumer(Keeping::WithEffect, 0, vec!["quiet".to_owned()]);
        }
    }

    fn add_consumer(
        &mut self,
        keeping: Keeping,
        node: usize,
        topics: Vec<String>,
    ) -> &mut Consumer {
        let index = self.consumers.len();
        self.consumers.push(Consumer {
            name: format!("consumer-{index}"),
            keeping,
            node,
            stays: false,
            instance: Instance { number: 1, resumes: false },
            hung: None,
            topics,
            session: None,
            opened: false,
            cursor: None,
            done: VersionVector::new(),
            ack_planned: false,
            wake: 0,
            polls: false,
            is_empty: true,
        });
        let first = Duration::from_millis(self.chance.between(100, 3_000));
        self.wake_consumer_in(index, first);
        &mut self.consumers[index]
    }

    /// Adds a game that has lost its cursor.
    pub(super) fn add_successor(&mut self, node: usize) {
        self.record(Happened::Succeeds { consumer: self.consumers.len() as u32 });
        self.add_consumer(Keeping::WithEffect, node, Vec::new()).stays = true;
    }

    /// Moves the first consumer to a node.
    pub(super) fn send_consumer_to(&mut self, node: usize) {
        (self.consumers[0].node, self.consumers[0].stays) = (node, true);
        self.lose_session(0);
    }

    /// Replaces the first consumer by a new instance at the same node. The next call wakes the old one,
    /// if that node has stored the change.
    pub(super) fn hang_or_wake(&mut self) -> bool {
        let (session, consumer) = (self.request(), &mut self.consumers[0]);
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

    fn wake_consumer_in(&mut self, index: usize, by: Duration) {
        let consumer = &mut self.consumers[index];
        consumer.wake += 1;
        let wake = consumer.wake;
        self.after(by, Happening::Consumer { index, wake });
    }

    /// Opens a session when there is none.
    pub(super) fn wake_consumer(&mut self, index: usize, wake: u32) {
        if self.consumers[index].wake == wake && self.consumers[index].polls {
            self.end_poll(index);
        }
        let consumer = &self.consumers[index];
        if consumer.wake != wake || consumer.is_streaming() {
            return;
        }
        // At the end it asks the same one again: each node has to find out by itself what is lost for good.
        if consumer.keeping == Keeping::WithEffect && !self.calm && !consumer.stays {
            let node = self.chance.below(self.nodes.len());
            self.consumers[index].node = node;
        }
        let node = self.consumers[index].node;
        if !self.nodes[node].is_up() {
            let later = self.chance.around(Duration::from_millis(500));
            self.wake_consumer_in(index, later);
            return;
        }
        let session = self.request();
        let consumer = &mut self.consumers[index];
        if let Some(older) = consumer.session.replace(session) {
            self.sessions.remove(&older);
        }
        consumer.opened = false;
        consumer.ack_planned = false;
        consumer.is_empty = true;
        let patience = if consumer.polls { POLL } else { PATIENCE };
        let open = Input::Open {
            session,
            subscription: consumer.subscription(),
            wall_ms: self.wall_ms(node),
        };
        self.sessions.insert(session, index);
        self.trace.fold(self.now, 13, index as u64, session);
        self.wake_consumer_in(index, patience);
        self.handle(node, open);
    }

    fn end_poll(&mut self, index: usize) {
        let consumer = &mut self.consumers[index];
        consumer.polls = !self.calm;
        let Some(session) = consumer.session.take() else { return };
        let (node, is_empty) = (consumer.node, consumer.is_empty);
        let agent = self.nodes[node].agent.as_ref();
        let has_backlog = agent.is_some_and(|agent| !consumer.done.dominates(agent.delivered()));
        if is_empty {
            self.record(Happened::EmptyPage { consumer: index as u32, has_backlog });
        }
        self.sessions.remove(&session);
        self.handle(node, Input::Close { session });
    }

    /// The polling consumer has received a last event from a host that is lost before it replicates it.
    pub(super) fn strand_poller(&mut self, host: usize) {
        let Some(index) = self.consumers.iter().position(|consumer| consumer.polls) else { return };
        let Some(agent) = &self.nodes[host].agent else { return };
        let (stream, consumer) = (agent.replica().stream(), &mut self.consumers[index]);
        let seq = agent.delivered().get(&stream);
        // It must have the host's earlier events, and the host must have begun its stream.
        if seq > 0
            && consumer.done.get(&stream) == seq
            && agent.delivered().dominates(&consumer.done)
        {
            consumer.done.advance(stream, seq + 1);
            consumer.cursor = Some(agent.replica().incarnations().cursor(&consumer.done));
            self.lose_session(index);
        }
    }

    pub(super) fn opened(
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
            skipped.extend(seen.missing_from(&consumer.done).iter().flat_map(dots));
            skipped.retain(|dot| self.nodes[node].may_skip(dot, &cursor));
        }
        // A node that is behind cannot resolve the whole cursor.
        for other in self.nodes.iter().filter_map(|other| other.seen(&cursor)) {
            other.iter().for_each(|(stream, seq)| seen.advance(*stream, *seq));
        }
        if consumer.keeping == Keeping::WithEffect {
            seen.join(&consumer.done);
        }
        (consumer.done, consumer.opened) = (seen, true);
        (consumer.stays, consumer.instance.resumes) = (false, true);
        let is_first = consumer.cursor.replace(cursor).is_none();
        let happened = Happened::SessionOpened {
            consumer: index as u32,
            session,
            node: self.nodes[node].host,
            keeping: consumer.keeping,
            from: is_first.then(|| consumer.done.clone()),
            topics: consumer.topics.clone(),
        };
        self.record(happened);
        // Without disasters, no gap excuses a missing event.
        if let Some(Gap { events }) = gap.filter(|_| self.config.has_disasters && !is_first) {
            self.record(Happened::Gap {
                consumer: index as u32,
                skipped,
                is_counted: events.is_some(),
            });
        }
    }

    pub(super) fn closed(&mut self, session: SessionId, reason: &ConsumerError) {
        let Some(index) = self.sessions.remove(&session) else {
            return;
        };
        self.trace.say(self.now, || format!("session {session} of consumer {index}: {reason}"));
        if self.consumers[index].session == Some(session) {
            self.record(Happened::SessionFailed { consumer: index as u32 });
            self.lose_session(index);
        }
    }

    /// The consumer notices that its session is gone and comes back a little later.
    fn lose_session(&mut self, index: usize) {
        let consumer = &mut self.consumers[index];
        if let Some(session) = consumer.session.take() {
            self.sessions.remove(&session);
        }
        self.consumers[index].opened = false;
        let longest = if self.calm { 200 } else { 2_000 };
        let pause = Duration::from_millis(self.chance.between(1, longest));
        self.wake_consumer_in(index, pause);
    }

    pub(super) fn given(&mut self, index: usize, session: SessionId, given: Given) {
        let consumer = &mut self.consumers[index];
        // What arrives after the session broke was never seen: no effect, no cursor.
        if consumer.session != Some(session) {
            return;
        }
        let Given { delivery, payload, topic, key } = given;
        consumer.done.advance(delivery.dot.stream, delivery.dot.seq);
        consumer.cursor = Some(delivery.cursor);
        consumer.is_empty = false;
        let plan = !std::mem::replace(&mut consumer.ack_planned, true);
        self.last_progress = self.now;
        self.counts.delivered += 1;
        self.trace.fold(self.now, 14, index as u64, delivery.dot.seq ^ payload);
        self.record(Happened::Delivered {
            consumer: index as u32,
            session,
            dot: delivery.dot,
            payload,
            topic,
            key,
        });
        if plan {
            let pause = Duration::from_millis(self.chance.between(1, 150));
            self.after(pause, Happening::AckNow { index, session });
        }
    }

    pub(super) fn ack_now(&mut self, index: usize, session: SessionId) {
        let request = self.request();
        let consumer = &mut self.consumers[index];
        if consumer.session != Some(session) {
            return;
        }
        consumer.ack_planned = false;
        let (node, name) = (consumer.node, consumer.name.clone());
        let cursor = consumer.cursor.clone().unwrap_or_default();
        let sent = AckSent { consumer: index, cursor: consumer.done.clone() };
        self.acking.insert(request, sent);
        self.trace.fold(self.now, 15, index as u64, request);
        let ack = Input::Ack {
            request,
            name,
            cursor,
            instance: Some(self.consumers[index].instance.number),
        };
        self.handle(node, ack);
    }

    pub(super) fn acked(&mut self, node: usize, request: u64, is_kept: bool) {
        let Some(sent) = self.acking.remove(&request) else {
            return;
        };
        // Whoever presents its cursor is owed more than this.
        if is_kept && self.consumers[sent.consumer].keeping == Keeping::ByNode {
            self.record(Happened::Acked {
                consumer: sent.consumer as u32,
                node: self.nodes[node].host,
                cursor: sent.cursor,
            });
        }
    }

    /// The connection of some session breaks. The node may notice late, even after the consumer
    /// is back.
    pub(super) fn cut_session(&mut self, dice: &mut Chance) -> bool {
        let index = dice.below(self.consumers.len());
        let consumer = &self.consumers[index];
        let Some(session) = consumer.session else {
            return false;
        };
        let node = consumer.node;
        let life = self.nodes[node].life;
        self.lose_session(index);
        let noticed = Duration::from_millis(self.chance.between(0, 3_000));
        let closed = Happening::CloseSession { node, life, session };
        self.after(noticed, closed);
        true
    }

    /// A node died: so did the sessions at it.
    pub(super) fn drop_sessions_of(&mut self, node: usize) {
        for index in 0..self.consumers.len() {
            let consumer = &self.consumers[index];
            if consumer.node == node && consumer.session.is_some() {
                self.lose_session(index);
            }
        }
    }
}

//! One node's simulated shell, which replaces tokio, redb and the file system.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::ephemeral::history_key;
use cairn_core::{Input, Output};
use cairn_gossip::{Batch, Body, Class, Frame, Notice, Time, chunk_response};

use super::bugs::Bug;
use super::bundle;
use super::disk::{Asked, Change};
use super::schedule::Fault;
use super::tap::Tapped;
use super::trace::hash_bytes;
use super::trust::read_kill;
use super::world::{Given, Happening, World, persisted};
use crate::history::Happened;

/// What a node needs for anything new: a signature is checked, and a write handed over.
const NEWS_TAKES: Duration = Duration::from_micros(60);
/// Fixed, so that the messages of one session keep their order.
const SESSION_LATENCY: Duration = Duration::from_micros(300);

impl World {
    /// What a replica counted goes with its process.
    pub(super) fn count_stats(&mut self, index: usize) {
        if let Some(agent) = &self.nodes[index].agent {
            let stats = agent.replica().stats();
            self.counts.duplicates += stats.duplicates;
            self.counts.forgotten += stats.expired;
            self.counts.suppressed += stats.suppressed;
        }
    }

    /// Gives the node's replica something that happened.
    pub(super) fn tell(&mut self, index: usize, input: cairn_gossip::Input) {
        self.handle(index, Input::Gossip(input));
    }

    /// Gives the node's agent something that happened, and does what it says.
    pub(super) fn handle(&mut self, index: usize, input: Input) {
        let mut outputs = std::mem::take(&mut self.outputs);
        let node = &mut self.nodes[index];
        let local_now = self.now.plus(node.clock_offset);
        let believes_a_lie = node.believes_a_lie;
        let handled = node.agent.as_mut().map(|agent| {
            catch_unwind(AssertUnwindSafe(|| {
                if believes_a_lie {
                    resume_unwind(Box::new("a forged frame was believed"));
                }
                agent.handle(input, local_now, &mut outputs);
            }))
        });
        if let Some(Err(panic)) = handled {
            outputs.clear();
            self.broke(index, panic.as_ref());
        }
        let is_news = |output: &Output| {
            matches!(output, Output::Gossip(cairn_gossip::Output::Persist { .. }))
        };
        if outputs.iter().any(is_news) {
            let node = &mut self.nodes[index];
            node.busy_until = node.busy_until.max(self.now).plus(NEWS_TAKES);
        }
        for output in outputs.drain(..) {
            self.perform(index, output);
        }
        self.outputs = outputs;
    }

    /// A core panicked. What it would do from here on says nothing, so the run ends.
    fn broke(&mut self, index: usize, panic: &(dyn Any + Send)) {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        let how = text.unwrap_or_else(|| "it panicked".to_owned());
        self.nodes[index].agent = None;
        self.record(Happened::Broke { node: self.nodes[index].host, how });
        self.done = true;
    }

    /// When an alarm clock at this node that is set to `at` rings.
    fn global(&self, index: usize, at: Time) -> Time {
        Time(at.0.saturating_sub(self.nodes[index].clock_offset.as_nanos() as u64)).max(self.now)
    }

    fn perform(&mut self, index: usize, output: Output) {
        if let Some(tap) = self.tap.as_mut().filter(|_| Tapped::takes(&output)) {
            return tap.push_back((index, Tapped::Output(Box::new(output))));
        }
        let life = self.nodes[index].life;
        match output {
            Output::Gossip(output) => self.perform_gossip(index, output),
            Output::Arm { at } => {
                let at = self.global(index, at);
                self.queue.add(at, Happening::AgentTimer { node: index, life });
            }
            Output::Persist { ticket, writes } => {
                let changes = writes.into_iter().map(Change::Agent).collect();
                self.submit(index, Asked::Agent(ticket), changes);
            }
            Output::Opened { session, cursor, gap } => self.opened(index, session, cursor, gap),
            Output::Closed { session, reason } => {
                self.after(SESSION_LATENCY, Happening::Closed { session, reason })
            }
            Output::Deliver { session, delivery } => {
                let Some(consumer) = self.sessions.get(&session).copied() else {
                    return;
                };
                let batch = self.nodes[index].batch(delivery.position);
                let Some(event) =
                    batch.as_ref().and_then(|batch| batch.events.get(delivery.index as usize))
                else {
                    self.violate("I2", format!("node {index} cannot read {}", delivery.dot));
                    return;
                };
                let given = Given {
                    payload: hash_bytes(&event.payload),
                    topic: event.topic.clone(),
                    key: history_key(event, event.routing.is_forwarded),
                    delivery,
                };
                let happening =
                    Happening::Given { index: consumer, session, delivery: Box::new(given) };
                self.after(SESSION_LATENCY, happening);
            }
            Output::Acked { request, result } => self.acked(index, request, result.is_ok()),
            Output::Stage { channel, generation, digest } => {
                self.stage(index, channel, generation, digest);
            }
            Output::Activate { channel, record } => self.activate(index, channel, record),
            Output::Rejected { channel, generation, digest, fault } => {
                self.trace.say(self.now, || format!("node {index} rejects: {fault}"));
                self.rejected(index, channel, generation, digest);
            }
        }
    }

    fn perform_gossip(&mut self, index: usize, output: cairn_gossip::Output) {
        use cairn_gossip::Output;
        let life = self.nodes[index].life;
        match output {
            Output::Send { to, at, frame, class } => {
                self.send(index, to, at.as_ref(), class, frame);
            }
            Output::SendEvents { to, batches } => self.send_events(index, to, batches),
            Output::SendBlob { to, digest, offset, length, trace } => {
                // Beyond the limit of reads a request is dropped: the peer asks again.
                if !self.calm && self.chance.percent(self.faults.unread_percent) {
                    self.counts.unread += 1;
                    return;
                }
                let content = self.nodes[index].disk.content(&digest);
                let piece = content.and_then(|bytes| chunk_response(digest, bytes, offset, length));
                let body = piece.unwrap_or(Body::BlobNotFound { digest });
                self.send(index, to, None, Class::Bulk, Frame { trace, body });
            }
            Output::Connect { peer, addr } => {
                self.reach(index, peer, &addr);
                if let Some(link) = self.nodes[index].links.get_mut(&peer) {
                    link.kept = true;
                }
            }
            Output::Find { addr } => self.dial(index, &addr, None),
            Output::Disconnect { peer } => {
                if let Some(link) = self.nodes[index].links.get_mut(&peer) {
                    link.kept = false;
                }
            }
            Output::Arm { token, at } => {
                let at = self.global(index, at);
                let node = index;
                self.queue.add(at, Happening::Timer { node, life, token });
            }
            Output::Persist { ticket, writes } => {
                if self.config.has_disasters {
                    writes.iter().for_each(|write| self.record_own_events(index, write));
                }
                let changes = writes.into_iter().map(Change::Replica).collect();
                self.submit(index, Asked::Replica(ticket), changes);
            }
            Output::Delivered { position, batch, .. } => self.delivered(index, position, batch),
            Output::Published { request, result } => self.published(index, request, result),
            Output::ChannelChanged { channel, directive, .. } => self.record(Happened::Accepted {
                node: self.nodes[index].host,
                channel,
                generation: directive.generation,
                target: directive.target.digest,
            }),
            Output::OpenEnvelope { digest, bytes } => {
                let result = bundle::open(&digest, &bytes);
                // Answered from the queue: a shell checks signatures on another thread.
                let input = cairn_gossip::Input::EnvelopeOpened { digest, result };
                let answer = Box::new(input.into());
                let node = index;
                let delay = Duration::from_micros(200);
                self.after(delay, Happening::Answered { node, life, answer });
            }
            Output::Alarm(alarm) => {
                self.counts.alarms += 1;
                self.trace.say(self.now, || format!("node {index} alarms: {alarm}"));
            }
            Output::Truncated { first } => {
                self.nodes[index].batches.retain(|position, _| *position >= first);
            }
            Output::NoticeApplied(notice) => self.switched(index, &notice),
            Output::NoticeRefused { fault, .. } => {
                self.violate("I16", format!("node {index} refuses its own notice: {fault}"));
            }
            Output::NewKeyNeeded(copied) => {
                self.trace.say(self.now, || format!("node {index} needs a new key: {copied}"));
                let struck = |fault: Fault| self.counts.of(fault) > 0;
                if !struck(Fault::Clone) && !struck(Fault::Rewind) {
                    self.violate(
                        "I2",
                        format!("node {index} believes that it is a copy: {copied}"),
                    );
                }
                self.after(Duration::ZERO, Happening::NewKey { node: index, life });
            }
            Output::Gap { .. }
            | Output::NoticeRevoked(_)
            | Output::DeadLettered { .. }
            | Output::ProposalRefused { .. }
            | Output::BundleStored { .. }
            | Output::BundleRejected { .. } => {}
        }
    }

    fn record_own_events(&mut self, index: usize, write: &cairn_gossip::Write) {
        if let cairn_gossip::Write::Batch { batch, .. } = write
            && batch.key == self.nodes[index].disk.key
            && let Ok(batch) = batch.batch()
        {
            for (at, event) in batch.events.iter().enumerate() {
                let key = history_key(event, event.routing.is_forwarded);
                self.record(Happened::Written {
                    dot: batch.dot(at),
                    topic: event.topic.clone(),
                    key,
                });
            }
        }
    }

    fn delivered(&mut self, index: usize, local: u64, batch: Arc<Batch>) {
        let (now, own) = (self.now, self.nodes[index].own);
        let is_own = (batch.stream.origin, batch.stream.incarnation.boot) == (own.node, own.boot);
        if is_own && batch.first_seq == 1 {
            self.begun.entry(batch.stream.incarnation.epoch).or_default().insert(batch.stream);
        }
        if let Some(sightings) = &mut self.sightings {
            for place in 0..batch.events.len() {
                sightings.entry(batch.dot(place)).or_default().push(now);
            }
        }
        self.nodes[index].batches.insert(local, batch);
    }

    /// A notice is in force at a node.
    fn switched(&mut self, index: usize, notice: &Notice) {
        if let Some((rule, (order, off))) = read_kill(notice) {
            let node = &mut self.nodes[index];
            node.kills.insert(rule.clone(), (order, off));
            let node = node.host;
            self.record(Happened::Switched { node, rule, order, off });
        }
    }

    pub(super) fn submit(&mut self, index: usize, asked: Asked, changes: Vec<Change>) {
        self.counts.writes += 1;
        let delay = self.chance.duration(self.faults.disk_delay);
        let ignores_room = self.has(Bug::FullDiskIsIgnored);
        let node = &mut self.nodes[index];
        let is_target = !node.ambushed_files || changes.iter().any(Change::is_file);
        let is_told_again = changes.iter().all(Change::is_told_again);
        node.disk.submit(asked, changes);
        if node.disk.is_full {
            if !ignores_room {
                node.waiting_syncs += 1;
                let (node, life, answer) = (index, node.life, Box::new(persisted(asked)));
                if is_told_again {
                    self.after(Duration::ZERO, Happening::Answered { node, life, answer });
                }
                return;
            }
            node.disk.takes_nothing = true;
        }
        node.disk_free = node.disk_free.max(self.now).plus(delay);
        let (at, life) = (node.disk_free, node.life);
        self.queue.add(at, Happening::Synced { node: index, life });
        if is_target && std::mem::take(&mut self.nodes[index].ambushed) {
            let left = at.since(self.now);
            let into = self.chance.duration((Duration::ZERO, left));
            self.after(into, Happening::Crash { node: index, life });
        }
    }

    pub(super) fn synced(&mut self, index: usize, life: u32) {
        if !self.nodes[index].lives(life) {
            return;
        }
        self.trace.fold(self.now, 6, index as u64, 0);
        let node = &mut self.nodes[index];
        if !node.owes_writes(self.now) && std::mem::take(&mut node.next_sync_fails) {
            if !self.has(Bug::FailedSyncIsIgnored) {
                // Nothing more may be acknowledged: the next start goes by what is on disk.
                return self.crash(index);
            }
            self.nodes[index].disk.takes_nothing = true;
        }
        if let Some(asked) = self.nodes[index].disk.sync_one() {
            self.handle(index, persisted(asked));
        }
    }
}

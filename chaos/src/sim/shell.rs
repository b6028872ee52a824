//! One node's simulated shell (the I/O layer around its core), which replaces tokio, redb and the file system.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::ephemeral::history_key;
use cairn_core::{Input, Output};
use cairn_gossip::{Batch, Body, Class, Frame, Notice, Time, chunk_response};

use super::bugs::Bug;
use super::bundle;
use super::disk::{Change, Requester};
use super::schedule::Fault;
use super::tap::Tapped;
use super::trace::hash_bytes;
use super::trust::read_kill;
use super::world::{InFlightDelivery, SimEvent, World, persisted_input};
use crate::history::Observation;

/// CPU time to process new data: a signature check and the submission of a write.
const PERSIST_COST: Duration = Duration::from_micros(60);
/// Fixed, so that the messages of one session keep their order.
const SESSION_LATENCY: Duration = Duration::from_micros(300);
/// Inputs between two self-checks of a core: a minimum, and a share for each node, because a check reads every status.
const CHECK_INTERVAL_MIN: usize = 128;
const CHECK_INTERVAL_PER_NODE: usize = 4;

impl World {
    /// Adds a replica's statistics to the run's counters, before they are lost with its process.
    pub(super) fn count_stats(&mut self, index: usize) {
        if let Some(agent) = &self.nodes[index].agent {
            let stats = agent.replica().stats();
            self.counts.duplicates += stats.duplicates;
            self.counts.expired += stats.expired;
            self.counts.suppressed += stats.suppressed;
        }
    }

    pub(super) fn handle_gossip(&mut self, index: usize, input: cairn_gossip::Input) {
        self.handle(index, Input::Gossip(input));
    }

    /// Passes an input to the node's core, and performs its outputs.
    pub(super) fn handle(&mut self, index: usize, input: Input) {
        let mut outputs = std::mem::take(&mut self.outputs);
        self.inputs_count += 1;
        let is_check_due = self.is_check_due();
        let node = &mut self.nodes[index];
        let local_now = self.now.plus(node.clock_offset);
        let got_forgery = node.got_forgery;
        let handled = node.agent.as_mut().map(|agent| {
            catch_unwind(AssertUnwindSafe(|| {
                if got_forgery {
                    resume_unwind(Box::new("a forged frame was accepted"));
                }
                agent.handle(input, local_now, &mut outputs);
                if is_check_due {
                    #[cfg(debug_assertions)]
                    agent.check_invariants();
                }
            }))
        });
        if let Some(Err(panic)) = handled {
            outputs.clear();
            self.record_panic(index, panic.as_ref());
        }
        let is_persist = |output: &Output| {
            matches!(output, Output::Gossip(cairn_gossip::Output::Persist { .. }))
        };
        if outputs.iter().any(is_persist) {
            let node = &mut self.nodes[index];
            node.busy_until = node.busy_until.max(self.now).plus(PERSIST_COST);
        }
        for output in outputs.drain(..) {
            self.perform(index, output);
        }
        self.outputs = outputs;
    }

    /// A run with a seeded defect has no self-checks, which would end it before the checker under test sees anything.
    fn is_check_due(&self) -> bool {
        let interval = CHECK_INTERVAL_MIN + CHECK_INTERVAL_PER_NODE * self.nodes.len();
        self.config.bug.is_none() && self.inputs_count.is_multiple_of(interval)
    }

    /// Records a core's panic and ends the run, because its state is no longer meaningful.
    pub(super) fn record_panic(&mut self, index: usize, panic: &(dyn Any + Send)) {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        let symptom = text.unwrap_or_else(|| "it panicked".to_owned());
        self.nodes[index].agent = None;
        self.record(Observation::Failed { node: self.nodes[index].host, symptom });
        self.done = true;
    }

    /// Converts a deadline on a node's clock to simulation time.
    fn to_sim_time(&self, index: usize, at: Time) -> Time {
        Time(at.0.saturating_sub(self.nodes[index].clock_offset.as_nanos() as u64)).max(self.now)
    }

    fn perform(&mut self, index: usize, output: Output) {
        if let Some(tap) = self.tap.as_mut().filter(|_| Tapped::intercepts(&output)) {
            return tap.push_back((index, Tapped::Output(Box::new(output))));
        }
        let boot = self.nodes[index].boot;
        match output {
            Output::Gossip(output) => self.perform_gossip(index, output),
            Output::Arm { at } => {
                let at = self.to_sim_time(index, at);
                self.queue.add(at, SimEvent::AgentTimer { node: index, boot });
            }
            Output::Persist { ticket, writes } => {
                let changes = writes.into_iter().map(Change::Agent).collect();
                self.submit(index, Requester::Agent(ticket), changes);
            }
            Output::SaveLineage(lineage) => {
                let disk = &mut self.nodes[index].disk;
                (disk.lineage, disk.is_copy) = (Some(lineage), false);
            }
            Output::Opened { session, cursor, gap } => {
                self.on_session_opened(index, session, cursor, gap)
            }
            Output::Closed { session, reason } => {
                self.after(SESSION_LATENCY, SimEvent::Closed { session, reason })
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
                let message = InFlightDelivery {
                    payload: hash_bytes(&event.payload),
                    topic: event.topic.clone(),
                    key: history_key(event, event.routing.is_forwarded),
                    delivery,
                };
                let scheduled =
                    SimEvent::Deliver { index: consumer, session, delivery: Box::new(message) };
                self.after(SESSION_LATENCY, scheduled);
            }
            Output::Withheld { .. } => {}
            Output::Acked { request, result } => self.on_acked(index, request, result.is_ok()),
            Output::Stage { channel, generation, digest } => {
                self.stage(index, channel, generation, digest);
            }
            Output::Activate { channel, record } => self.activate(index, channel, record),
            Output::Rejected { channel, generation, digest, fault } => {
                self.trace.log(self.now, || format!("node {index} rejects: {fault}"));
                self.record_rejection(index, channel, generation, digest);
            }
        }
    }

    fn perform_gossip(&mut self, index: usize, output: cairn_gossip::Output) {
        use cairn_gossip::Output;
        let boot = self.nodes[index].boot;
        match output {
            Output::Send { to, at, frame, class } => {
                self.send(index, to, at.as_ref(), class, frame);
            }
            Output::SendEvents { to, batches } => self.send_events(index, to, batches),
            Output::SendBlob { to, digest, offset, length, trace } => {
                // Requests beyond the read limit are dropped, and the peer retries.
                if !self.faults_ended && self.rng.percent(self.faults.unread_percent) {
                    self.counts.dropped_requests += 1;
                    return;
                }
                let content = self.nodes[index].disk.content(&digest);
                let piece = content.and_then(|bytes| chunk_response(digest, bytes, offset, length));
                let body = piece.unwrap_or(Body::BlobNotFound { digest });
                self.send(index, to, None, Class::Bulk, Frame { trace, body });
            }
            Output::Connect { peer, addr } => {
                self.ensure_link(index, peer, &addr);
                if let Some(link) = self.nodes[index].links.get_mut(&peer) {
                    link.keep_alive = true;
                }
            }
            Output::Redial { peer, addr } => self.dial(index, &addr, Some(peer)),
            Output::DialSeed { addr } => self.dial(index, &addr, None),
            Output::Disconnect { peer } => {
                if let Some(link) = self.nodes[index].links.get_mut(&peer) {
                    link.keep_alive = false;
                }
            }
            Output::Arm { token, at } => {
                let at = self.to_sim_time(index, at);
                let node = index;
                self.queue.add(at, SimEvent::Timer { node, boot, token });
            }
            Output::Persist { ticket, writes } => {
                writes.iter().for_each(|write| self.record_own_events(index, write));
                let changes = writes.into_iter().map(Change::Replica).collect();
                self.submit(index, Requester::Replica(ticket), changes);
            }
            Output::Delivered { position, batch, .. } => {
                self.record_delivery(index, position, batch)
            }
            Output::Published { request, result } => self.handle_published(index, request, result),
            Output::ChannelChanged { channel, directive, .. } => {
                self.record(Observation::Accepted {
                    node: self.nodes[index].host,
                    channel,
                    generation: directive.generation,
                    target: directive.target.digest,
                })
            }
            Output::OpenEnvelope { digest, bytes } => {
                let result = bundle::open(&digest, &bytes);
                // Respond through the queue, because a real shell verifies signatures on another thread.
                let input = cairn_gossip::Input::EnvelopeOpened { digest, result };
                let answer = Box::new(input.into());
                let node = index;
                let delay = Duration::from_micros(200);
                self.after(delay, SimEvent::Completed { node, boot, input: answer });
            }
            Output::Alarm(alarm) => {
                self.counts.alarms += 1;
                self.trace.log(self.now, || format!("node {index} alarms: {alarm}"));
            }
            Output::Truncated { first } => {
                self.nodes[index].batches.retain(|position, _| *position >= first);
            }
            Output::NoticeApplied(notice) => self.apply_kill(index, &notice),
            Output::NoticeRefused { fault, .. } => {
                self.violate("I16", format!("node {index} refuses its own notice: {fault}"));
            }
            Output::NewKeyNeeded(copied) => {
                self.trace.log(self.now, || format!("node {index} needs a new key: {copied}"));
                let injected = |fault: Fault| self.counts.of(fault) > 0;
                if !injected(Fault::Clone) && !injected(Fault::Rewind) {
                    self.violate(
                        "I2",
                        format!("node {index} wrongly detected a cloned disk: {copied}"),
                    );
                }
                self.after(Duration::ZERO, SimEvent::NewKey { node: index, boot });
            }
            Output::Gap { .. }
            | Output::NoticeRevoked(_)
            | Output::DeadLettered { .. }
            | Output::ProposalRefused { .. }
            | Output::Repair(_)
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
                self.record(Observation::Written {
                    dot: batch.dot(at),
                    topic: event.topic.clone(),
                    key,
                    names: event.routing.names.clone(),
                });
            }
        }
    }

    fn record_delivery(&mut self, index: usize, position: u64, batch: Arc<Batch>) {
        let (now, own) = (self.now, self.nodes[index].own);
        let is_own = (batch.stream.origin, batch.stream.incarnation.boot) == (own.node, own.boot);
        if is_own && batch.first_seq == 1 {
            self.streams.entry(batch.stream.incarnation.epoch).or_default().insert(batch.stream);
        }
        if let Some(times) = &mut self.delivery_times {
            for offset in 0..batch.events.len() {
                times.entry(batch.dot(offset)).or_default().push(now);
            }
        }
        self.nodes[index].batches.insert(position, batch);
    }

    /// Applies a notice (a signed cluster-wide register) at a node, if it is a kill record.
    fn apply_kill(&mut self, index: usize, notice: &Notice) {
        if let Some((rule, (order, off))) = read_kill(notice) {
            let node = &mut self.nodes[index];
            node.kills.insert(rule.clone(), (order, off));
            let node = node.host;
            self.record(Observation::KillApplied { node, rule, order, off });
        }
    }

    pub(super) fn submit(&mut self, index: usize, requester: Requester, changes: Vec<Change>) {
        self.counts.writes += 1;
        let delay = self.rng.duration(self.faults.disk_delay);
        let ignores_full = self.has(Bug::FullDiskIsIgnored);
        let node = &mut self.nodes[index];
        let is_target = !node.crash_on_file || changes.iter().any(Change::is_file);
        let is_recoverable = changes.iter().all(Change::is_recoverable);
        node.disk.submit(requester, changes);
        if node.disk.is_full {
            if !ignores_full {
                node.waiting_syncs += 1;
                let (node, boot, input) = (index, node.boot, Box::new(persisted_input(requester)));
                if is_recoverable {
                    self.after(Duration::ZERO, SimEvent::Completed { node, boot, input });
                }
                return;
            }
            node.disk.drops_writes = true;
        }
        node.disk_busy_until = node.disk_busy_until.max(self.now).plus(delay);
        let (at, boot) = (node.disk_busy_until, node.boot);
        self.queue.add(at, SimEvent::Synced { node: index, boot });
        if is_target && std::mem::take(&mut self.nodes[index].crash_on_write) {
            let left = at.since(self.now);
            let offset = self.rng.duration((Duration::ZERO, left));
            self.after(offset, SimEvent::Crash { node: index, boot });
        }
    }

    pub(super) fn complete_sync(&mut self, index: usize, boot: u32) {
        if !self.nodes[index].is_running(boot) {
            return;
        }
        self.trace.fold(self.now, 6, index as u64, 0);
        let node = &mut self.nodes[index];
        if !node.has_blocked_writes(self.now) && std::mem::take(&mut node.next_sync_fails) {
            if !self.has(Bug::FailedSyncIsIgnored) {
                // Nothing may be acknowledged after a failed fsync. The restart recovers from disk.
                return self.crash(index);
            }
            self.nodes[index].disk.drops_writes = true;
        }
        if let Some(requester) = self.nodes[index].disk.sync_one() {
            self.handle(index, persisted_input(requester));
        }
    }
}

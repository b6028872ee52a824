//! The loop: one thing that happened goes into the core, what the core says is done.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use cairn_bundle::key::SecretKey;
use cairn_core::{Agent, Input, Output, SessionId};
use cairn_gossip::{Batch, Body, Frame, NodeId, Peer, Time};
use cairn_merkle::Digest;
use cairn_runtime::live::LiveTable;
use cairn_runtime::stage::Stager;
use cairn_store::{Done, Persist, Store, StoreError, TicketId, Writer};
use cairn_trust::identity::Verifier;
use cairn_trust::tls::Credentials;
use cairn_types::status::Trial;
use cairn_types::text::with_sources;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::cache::Batches;
use super::clock_skew::Clocks;
use super::config::Limits;
use super::coordination::Coordination;
use super::deadlines::{Clock, Due, Timers};
use super::drain::Leaving;
use super::error::{AddBundleError, ConsumeError, ProposeError, PublishError};
use super::event::Event;
use super::handle::Ended;
use super::kill_switch::Switching;
use super::members::Newest;
use super::prestaging::Preparing;
use super::publish::Place;
use super::request::{Consumer, Delivery, Published};
use super::retention::Retaining;
use super::retry::Retries;
use crate::link::{LinkEvent, Links};
use crate::telemetry::Metrics;

/// Link events and requests handled before timers and the disk are looked at again.
const BURST_MAX: usize = 64;

/// A consumer's session as the loop knows it.
pub(super) struct Session {
    pub(super) name: String,
    /// What its consumer is told when another session takes the name.
    pub(super) is_replaced: Arc<AtomicBool>,
    pub(super) deliveries: mpsc::Sender<Delivery>,
    /// Until the core answers.
    pub(super) opening: Option<(oneshot::Sender<Result<Consumer, ConsumeError>>, Consumer)>,
}

/// A bundle that is on its way to the disk, or announced and not yet counted as held.
pub(super) struct Adding {
    pub(super) input: Option<cairn_gossip::Input>,
    pub(super) reply: oneshot::Sender<Result<(), AddBundleError>>,
}

/// A record that somebody waits for.
pub(super) struct Proposing {
    pub(super) place: Place,
    pub(super) reply: oneshot::Sender<Result<(), ProposeError>>,
}

/// A running agent: the core and everything that it cannot do itself.
pub(super) struct Running {
    pub(super) core: Agent,
    pub(super) clock: Clock,
    pub(super) timers: Timers,
    pub(super) node: NodeId,
    /// How often the state directory was started.
    pub(super) starts: u32,
    pub(super) name: String,
    pub(super) zone: Option<String>,
    pub(super) gossip: SocketAddr,
    pub(super) channels: Vec<String>,
    pub(super) limits: Limits,
    pub(super) store: Store,
    pub(super) writer: Writer,
    /// What one thing that happened has written: handed over together, so that it is one transaction.
    pub(super) writes: Vec<Persist>,
    pub(super) links: Links,
    pub(super) credentials: Arc<Credentials>,
    pub(super) looked_at_files: Time,
    pub(super) looked_at_trials: Time,
    /// How this node does in releases in steps, as the others were told.
    pub(super) trials: Vec<Trial>,
    pub(super) newest: Newest,
    pub(super) live: Arc<LiveTable>,
    pub(super) stager: Arc<Stager>,
    pub(super) verifier: Arc<Verifier>,
    /// The key list in force is not in the state directory yet.
    pub(super) keys_unkept: bool,
    pub(super) metrics: Arc<Metrics>,
    pub(super) coordination: Coordination,
    pub(super) clocks: Clocks,
    /// What the loop tells itself from tasks and threads.
    pub(super) internal: mpsc::UnboundedSender<Event>,
    pub(super) tasks: JoinSet<()>,
    pub(super) batches: Batches,
    pub(super) sessions: BTreeMap<SessionId, Session>,
    pub(super) publishes: BTreeMap<u64, oneshot::Sender<Result<Published, PublishError>>>,
    pub(super) acks: BTreeMap<u64, (String, oneshot::Sender<Result<(), ConsumeError>>)>,
    pub(super) adding: BTreeMap<Digest, Vec<Adding>>,
    pub(super) adding_tickets: BTreeMap<u64, Digest>,
    pub(super) proposing: BTreeMap<String, Vec<Proposing>>,
    /// Trace of the newest directive per channel: staging and activation belong to it.
    pub(super) traces: BTreeMap<String, String>,
    pub(super) staging_since: BTreeMap<(String, u64), Instant>,
    pub(super) staged: BTreeMap<Digest, cairn_runtime::stage::Staged>,
    pub(super) preparing: Preparing,
    pub(super) retries: Retries,
    pub(super) next_request: u64,
    pub(super) persists_count: usize,
    /// Why writes wait, while they do.
    pub(super) full: Option<String>,
    /// There is no room for what callers bring, as the others were told.
    pub(super) refuses: bool,
    /// Writes under way that a full disk does not hold up: see [`Persist::is_told_again`].
    pub(super) told_again: Vec<TicketId>,
    pub(super) retaining: Retaining,
    pub(super) inputs: VecDeque<Input>,
    /// Whether the core is being told right now, further up.
    pub(super) telling: bool,
    pub(super) outputs: Vec<Output>,
    /// What one link event means to the core; reused.
    pub(super) told: Vec<cairn_gossip::Input>,
    pub(super) delivered_count: u64,
    pub(super) stopping: Option<Ended>,
    pub(super) leaving: Option<Leaving>,
    /// It stops because somebody wants it to: the others are told, and miss nobody.
    pub(super) leaves: bool,
    pub(super) switching: Switching,
    /// Signs epochs while this node leads.
    pub(super) controller: Option<Arc<SecretKey>>,
}

impl Running {
    /// Run until told to stop, or until a write fails. Returns why it stopped.
    pub(super) async fn run(
        mut self,
        mut events: mpsc::Receiver<Event>,
        mut links: mpsc::Receiver<LinkEvent>,
        mut internal: mpsc::UnboundedReceiver<Event>,
    ) -> Ended {
        while self.stopping.is_none() {
            let look_at = self.coordination.look_at.min(self.switching.look_at);
            let leaves_at = self.leaving.map(|leaving| leaving.until);
            let due = [self.timers.next(), self.retries.next(), leaves_at].into_iter().flatten();
            let next = due.fold(look_at, Time::min);
            let sleep = tokio::time::sleep_until(self.clock.instant(next));
            // While the disk is behind, only what the disk, the clock and our own tasks say is
            // taken: peers and callers wait in their sockets and queues. Not for a full disk, which may
            // be full for long: there only what must be written waits.
            let takes = self.full.is_some() || self.persists_count < self.limits.persists_count_max;
            tokio::select! {
                Some(event) = internal.recv() => self.happened(event),
                () = sleep => self.fire(),
                Some(event) = links.recv(), if takes => {
                    self.happened(Event::Link(event));
                    for _ in 0..BURST_MAX {
                        let Ok(event) = links.try_recv() else { break };
                        self.happened(Event::Link(event));
                    }
                }
                event = events.recv(), if takes && self.leaving.is_none() => {
                    // Nobody holds a handle any more: nobody can ask for a stop either.
                    self.happened(event.unwrap_or(Event::Shutdown));
                    // Publishes that wait together become one batch: one signature for every node to check.
                    for _ in 0..BURST_MAX {
                        let goes_on = self.stopping.is_none() && self.leaving.is_none();
                        let next = goes_on.then(|| events.try_recv());
                        let Some(Ok(event)) = next else { break };
                        self.happened(event);
                    }
                }
                Some(_) = self.tasks.join_next(), if !self.tasks.is_empty() => {}
            }
            self.look_at_leaving();
        }
        self.stop().await
    }

    async fn stop(mut self) -> Ended {
        let ended = self.stopping.take().unwrap_or_default();
        if self.leaves {
            self.report_status();
            self.tell(cairn_gossip::Input::Leaving.into());
        }
        self.links.finish().await;
        self.tasks.abort_all();
        while self.tasks.join_next().await.is_some() {}
        // Aborting a task does not end its thread: one that stages still writes.
        self.stager.finished().await;
        // What is queued is finished, so that an orderly stop loses nothing that was accepted.
        let writer = self.writer;
        let _ = tokio::task::spawn_blocking(move || writer.finish()).await;
        ended
    }

    /// Every timer that is due.
    fn fire(&mut self) {
        let now = self.clock.now();
        while let Some(due) = self.timers.due(now) {
            self.tell(match due {
                Due::Replica(token) => cairn_gossip::Input::Timer(token).into(),
                Due::Core => Input::Timer,
            });
        }
        self.try_again();
        self.look_at_watchers();
        self.next_epoch();
        self.look_at_kills();
        self.look_at_trials();
        self.look_at_files();
        self.tell_time_again();
        self.look_at_room();
        self.refresh_metrics();
        self.look_at_log();
    }

    fn happened(&mut self, event: Event) {
        match event {
            Event::Request(request) => self.asked(request),
            Event::Link(event) => self.linked(event),
            Event::Disk(done) => self.written(done),
            Event::Staged { channel, generation, digest, result } => {
                self.staged(channel, generation, digest, result);
            }
            Event::Prepared { ruleset, digest, result } => self.prepared(ruleset, digest, result),
            Event::EnvelopeOpened { digest, result } => {
                self.tell(cairn_gossip::Input::EnvelopeOpened { digest, result }.into());
            }
            Event::Coordinator { watch, event } => self.coordinated(watch, event),
            Event::Registry(nodes) => self.registry(&nodes),
            Event::WrittenBack { channel, expected } => self.written_back(&channel, expected),
            Event::CorruptAt { channel, revision } => self.corrupt_at(&channel, revision),
            Event::Leadership(leadership) => self.led_by(leadership),
            Event::SessionDropped(session) => {
                if self.sessions.remove(&session).is_some() {
                    self.tell(Input::Close { session });
                }
            }
            Event::SetAside(left) => self.retaining.set_aside = left,
            Event::ReadFilesAgain => self.read_files_again(self.clock.now()),
            Event::Shutdown => self.leave(),
        }
    }

    /// Give the core an input, then do what it says. What doing it brings about is given to the
    /// core afterwards, in order: the core is never called from within itself.
    pub(super) fn tell(&mut self, input: Input) {
        self.inputs.push_back(input);
        if self.telling {
            return;
        }
        self.telling = true;
        loop {
            while let Some(input) = self.inputs.pop_front() {
                let now = self.clock.now();
                let mut outputs = std::mem::take(&mut self.outputs);
                self.core.handle(input, now, &mut outputs);
                if let Some(error) = self.store.clone().index_failure() {
                    outputs.clear();
                    self.fail(error);
                }
                for output in outputs.drain(..) {
                    self.perform(output);
                }
                self.outputs = outputs;
            }
            if self.writes.is_empty() {
                break;
            }
            self.hand_over();
        }
        self.telling = false;
    }

    fn linked(&mut self, event: LinkEvent) {
        let mut told = std::mem::take(&mut self.told);
        self.links.happened(event, &mut told);
        for input in told.drain(..) {
            match input {
                cairn_gossip::Input::Received { from, frame } => self.received(from, frame),
                cairn_gossip::Input::Connected { peer, .. } => {
                    self.unheard(&peer);
                    self.tell(input.into());
                    self.tell_time(peer);
                }
                cairn_gossip::Input::Disconnected { peer } => {
                    self.unheard(&peer);
                    self.tell(input.into());
                }
                other => self.tell(other.into()),
            }
        }
        self.told = told;
    }

    fn received(&mut self, from: Peer, mut frame: Frame) {
        if self.leaves_with_peer(&frame.body) {
            return;
        }
        if let Body::Clock { time_ms } = frame.body {
            return self.heard_time(&from, time_ms);
        }
        let hop = frame.trace.as_deref().map(|trace| {
            let hop = tracing::info_span!("hop", node = self.name, %from);
            crate::telemetry::continued_from(&hop, Some(trace));
            hop
        });
        let _entered = hop.as_ref().map(tracing::Span::enter);
        if let Some(next) = hop.as_ref().and_then(crate::telemetry::carried) {
            frame.trace = Some(next);
        }
        if matches!(frame.body, Body::Pulse { .. } | Body::Summary { .. } | Body::Channel(_)) {
            self.live.heard().peer_spoke();
        }
        // Of two connections one may be faster: what was said before may be on its way on the other.
        let begins = matches!(frame.body, Body::Pulse { .. }) && self.links.is_one(&from);
        self.tell(cairn_gossip::Input::Received { from, frame }.into());
        if begins {
            self.has_heard(from);
        }
    }

    fn written(&mut self, done: Done) {
        match done {
            Done::Full(error) => self.disk_is_full(&error),
            Done::Durable(tickets) => {
                self.disk_has_room();
                self.persists_count = self.persists_count.saturating_sub(tickets.len());
                self.told_again.retain(|ticket| !tickets.contains(ticket));
                tickets.into_iter().for_each(|ticket| self.durable(ticket));
            }
            Done::Failed(error) => {
                self.fail(&error);
                // Somebody took the last space just then. What is on disk is whole.
                if let Some(ended) = self.stopping.as_mut() {
                    ended.start_again = error.is_full();
                }
            }
        }
    }

    /// The core goes on with what it waited to be written. It ignores what it hears twice.
    pub(super) fn durable(&mut self, ticket: TicketId) {
        match ticket {
            TicketId::Replica(ticket) => {
                self.tell(cairn_gossip::Input::Persisted { ticket }.into());
            }
            TicketId::Core(ticket) => self.tell(Input::Persisted { ticket }),
            TicketId::Shell(ticket) => self.bundle_written(ticket),
        }
    }

    /// A write failed: whatever it was about is not known to be durable, so nothing more may be
    /// acknowledged. The next start goes by what is on disk.
    pub(super) fn fail(&mut self, error: &dyn std::error::Error) {
        let reason = with_sources(error);
        tracing::error!(reason, "the disk failed: stopping, the next start recovers from disk");
        self.stopping = Some(Ended::because(reason));
    }

    pub(super) fn persist(&mut self, persist: Persist) {
        self.writes.push(persist);
        if !self.telling {
            self.hand_over();
        }
    }

    fn hand_over(&mut self) {
        let writes = std::mem::take(&mut self.writes);
        self.persists_count += writes.len();
        let told_again = writes.iter().filter(|persist| persist.is_told_again());
        let told_again: Vec<_> = told_again.map(|persist| persist.ticket).collect();
        if let Err(error) = self.writer.persist(writes) {
            if self.stopping.is_none() {
                self.fail(&error);
            }
            return;
        }
        match self.full.is_some() {
            true => told_again.into_iter().for_each(|ticket| self.durable(ticket)),
            false => self.told_again.extend(told_again),
        }
    }

    pub(super) fn request(&mut self) -> u64 {
        self.next_request += 1;
        self.next_request
    }

    /// The batch at a place of the local order: from memory, or from the log. One that cannot be
    /// read stops the agent: to leave it out would lose events without a word.
    pub(super) fn batch(&mut self, local: u64) -> Option<Arc<Batch>> {
        if let Some(batch) = self.batches.find(local) {
            return Some(batch);
        }
        match self.read_batch(local) {
            Ok((batch, bytes)) => {
                self.batches.keep(local, batch.clone(), bytes);
                Some(batch)
            }
            Err(error) => {
                self.fail(&error);
                None
            }
        }
    }

    fn read_batch(&self, local: u64) -> Result<(Arc<Batch>, usize), StoreError> {
        let (table, key) = ("log", local.to_string());
        let Some(signed) = self.store.batch(local)? else {
            return Err(StoreError::Damaged { table, key, reason: "it is not there".to_owned() });
        };
        match signed.batch() {
            Ok(batch) => Ok((Arc::new(batch), signed.body.len())),
            Err(fault) => Err(StoreError::Damaged { table, key, reason: fault.to_string() }),
        }
    }

    fn refresh_metrics(&self) {
        let stats = self.core.replica().stats();
        self.metrics.duplicates_total(stats.duplicates + stats.suppressed);
        self.metrics.queue_bytes(self.links.queued_bytes());
        self.metrics.members(self.core.replica().others_count());
        self.metrics.divergence(self.core.replica().differs_for(self.clock.now()));
        self.metrics.root(&self.core.replica().root());
        self.metrics.coordinator(self.coordination.reachable());
        self.metrics.switched_off(self.switching.kills.off_count());
    }
}

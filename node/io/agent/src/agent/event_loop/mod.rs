//! The event loop: it feeds events to the two pure cores, and routes their outputs to the components.

mod comparison;
mod components;
mod dispatch;
mod loading;
mod outputs;
mod setup;
mod status;

use std::sync::Arc;
use std::time::Duration;

use cairn_control::Control;
use cairn_control::fleet::election::Candidacy;
use cairn_control::fleet::survey::{Reply, SurveyRequest};
use cairn_control::records::kill::Barrier;
use cairn_core::{Agent, Input, Output};
use cairn_gossip::{Body, Frame, Notice, Peer, Time};
use cairn_store::TicketId;
use tokio::sync::{mpsc, oneshot, watch};

use self::components::Components;
pub use self::setup::Starting;
pub(super) use self::setup::launch;
use super::events::drain::Drain;
use super::handle::Shared;
use super::interface::completion::{Completion, Requester};
use super::interface::deadlines::{Due, Timers};
use super::interface::effects::Effects;
use super::interface::error::Ended;
use super::interface::event::Event;
use super::sleeper::Sleeper;
use super::state::restore;
use crate::link::{Inbox, LinkEvent};

/// Maximum number of link events or requests that are handled before timers and completions get a turn.
const BURST_MAX: usize = 64;

/// A running agent.
struct EventLoop {
    /// Decides replication, delivery and activation.
    core: Agent,
    /// Whether the stored cursors were held at the start.
    began_held: bool,
    /// Decides rollouts, kill switches and the election.
    control: Control,
    io: Components,
    fx: Effects,
    /// State shared with the handles.
    shared: Arc<Shared>,
    candidacy: watch::Sender<Candidacy>,
    timers: Timers,
    /// Holds staged versions until a peer has sent its kill switches.
    barrier: Barrier<Input>,
    comparison: comparison::Comparison,
    /// Only controllers fill it.
    incidents: cairn_control::health::incidents::IncidentLog,
    /// The requests that wait for their receipts to reach the disk.
    receipts: Vec<(Notice, oneshot::Sender<()>)>,
    /// The long polls that wait for the fleet to activate a generation of a channel.
    activation_waits: Vec<(String, u64, oneshot::Sender<()>)>,
    drain: Option<Drain>,
    drain_timeout: Option<Duration>,
    /// Buffers that are reused for the core's outputs and for the inputs from one link event.
    outputs: Vec<Output>,
    link_inputs: Vec<cairn_gossip::Input>,
}

struct Queues {
    events: mpsc::Receiver<Event>,
    links: Inbox,
    completions: mpsc::UnboundedReceiver<Completion>,
}

impl EventLoop {
    /// Runs until a shutdown request or a failed write, and returns the reason.
    async fn run(mut self, Queues { mut events, mut links, mut completions }: Queues) -> Ended {
        let mut sleeper = Sleeper::default();
        // The time since which a slow disk has kept this loop from reading its links.
        let mut stalled_at = None;
        let mut is_graceful = false;
        while self.fx.ended().is_none() {
            let deadlines = [
                self.io.probes.next_poll(),
                self.io.surveys.next_poll(self.fx.now()),
                self.drain.map(|drain| drain.deadline()),
            ];
            let deadlines = deadlines.into_iter().flatten().chain(self.core_deadlines());
            let next = deadlines.fold(self.control.next_poll(&self.core), Time::min);
            let sleep = sleeper.until(self.fx.instant(next));
            let (accepts, has_tasks) = (self.io.disk.accepts_input(), !self.fx.tasks().is_empty());
            stalled_at = (!accepts).then(|| stalled_at.unwrap_or_else(|| self.fx.now()));
            tokio::select! {
                Some(completion) = completions.recv() => self.on_completion(completion),
                () = sleep => {
                    if let Some(at) = stalled_at {
                        self.input(cairn_gossip::Input::Stalled(self.fx.now().since(at)));
                    }
                    self.poll();
                    // Scrapes cannot reach the loop while it reads no requests.
                    if !accepts || self.drain.is_some() {
                        self.update_metrics();
                    }
                }
                Some(outcome) = self.io.probes.next() => self.io.probes.record(outcome, &self.io.live),
                Some(event) = links.recv(), if accepts => {
                    self.on_link_event(event);
                    for _ in 0..BURST_MAX {
                        let Ok(event) = links.try_recv() else { break };
                        self.on_link_event(event);
                    }
                }
                event = events.recv(), if accepts && self.drain.is_none() => {
                    // Shut down when the last handle is dropped.
                    self.dispatch(event.unwrap_or(Event::Shutdown));
                    // Queued publishes are coalesced into one batch, so peers verify only one signature.
                    for _ in 0..BURST_MAX {
                        let is_running = self.fx.ended().is_none() && self.drain.is_none();
                        let Some(Ok(event)) = is_running.then(|| events.try_recv()) else { break };
                        self.dispatch(event);
                    }
                }
                Some(_) = self.fx.tasks().join_next(), if has_tasks => {}
            }
            self.end_activation_waits();
            is_graceful = self.poll_drain();
        }
        self.stop(is_graceful).await
    }

    /// Advances a graceful shutdown, and returns whether that has ended the loop.
    fn poll_drain(&mut self) -> bool {
        let Some(drain) = self.drain.filter(|_| self.fx.ended().is_none()) else { return false };
        if drain.needs_handover() && !self.core.replica().is_draining() {
            self.input(cairn_gossip::Input::Draining);
        }
        let now = self.fx.now();
        let all_others_leave = || self.control.are_all_peers_leaving(&self.core, now);
        let Some(reason) = drain.finish(self.core.replica(), all_others_leave, now) else {
            // Agents that all stop together wait for each other until their statuses say so.
            if !self.core.replica().may_confirm_soon(now) && !self.io.is_leaving {
                self.report_leaving();
            }
            return false;
        };
        self.report_leaving();
        self.control.departure().into_iter().for_each(|input| self.input(input));
        self.fx.stop(Ended { reason, restart: false });
        true
    }

    fn report_leaving(&mut self) {
        self.io.probes.stop();
        self.save_contacts();
        self.io.is_leaving = true;
        self.fx.schedule_report();
        self.drive();
    }

    async fn stop(mut self, is_graceful: bool) -> Ended {
        self.io.peers.finish(self.control.is_canary()).await;
        self.fx.tasks().shutdown().await;
        self.io.probes.finish().await;
        self.io.activator.finish().await;
        self.io.disk.finish(is_graceful).await;
        self.fx.ended().cloned().unwrap_or_default()
    }

    /// Returns the times at which [`EventLoop::poll_core`] has work.
    fn core_deadlines(&self) -> impl Iterator<Item = Time> + use<> {
        let (activator, disk) = (&self.io.activator, &self.io.disk);
        [self.timers.next(), activator.next_retry(), self.barrier.deadline(), disk.next_poll()]
            .into_iter()
            .flatten()
    }

    /// Runs what is due for replication and activation.
    fn poll_core(&mut self) {
        let now = self.fx.now();
        while let Some(due) = self.timers.due(now) {
            self.input(match due {
                Due::Replica(token) => cairn_gossip::Input::Timer(token).into(),
                Due::Core => Input::Timer,
            });
        }
        self.barrier.expire(now).into_iter().for_each(|staged| self.handle(staged));
        self.io.disk.poll(&mut self.fx).into_iter().for_each(|ticket| self.on_durable(ticket));
        let (io, fx) = (&mut self.io, &mut self.fx);
        io.peers.links().set_overload(self.core.replica().overload(fx.now()));
        io.activator.retry(&self.core, self.control.kills(), fx);
        io.kill_switches.poll(self.control.kills(), fx);
    }

    /// Runs everything that is due.
    fn poll(&mut self) {
        let now = self.fx.now();
        self.poll_core();
        let (io, fx) = (&mut self.io, &mut self.fx);
        io.probes.poll(&io.live, &io.activator.files, now);
        io.surveys.poll(self.core.replica(), &mut io.peers, fx);
        if now >= self.control.next_poll(&self.core) {
            io.peers.poll(self.core.replica(), fx);
            if self.control.is_start_overdue(now) {
                io.peers.links().end_etcd_wait();
            }
            io.keys.poll(fx);
            io.certificates.poll(now);
            io.coordination.store_versions(fx);
            io.disk.retry_saves();
            if self.began_held {
                restore::poll_marker(self.shared.store.dir(), self.core.holds_cursors())
                    .into_iter()
                    .for_each(|one| fx.input(one));
            }
            io.disk.check_space(fx);
            io.retention.poll(&self.core, &io.disk, &mut io.publishers, fx);
            let effects = self.control.poll(&self.core, &self.io, now);
            effects.into_iter().for_each(|effect| self.apply(effect));
            self.save_contacts();
            self.compare_settings();
            if self.control.are_findings_due(now) {
                self.status();
            }
            self.poll_webhooks();
            self.update_agenda();
        }
        self.drive();
    }

    fn save_contacts(&mut self) {
        let EventLoop { core, control, io, fx, .. } = self;
        io.coordination.save_contacts(core.replica(), control, &mut io.disk, fx);
    }

    /// Wakes the rollout driver if it has work, and lets it sleep otherwise.
    fn update_agenda(&self) {
        if self.shared.coordinator.is_some() {
            let new = self.control.has_agenda(&self.core);
            self.shared.has_agenda.send_if_modified(|old| std::mem::replace(old, new) != new);
        }
    }

    /// Queues the notifications of changed records at once, because the next change may replace them.
    fn notify(&mut self) {
        if !self.io.webhooks.is_empty() {
            self.io.webhooks.observe(self.core.replica(), &self.control);
            self.poll_webhooks();
        }
    }

    fn poll_webhooks(&mut self) {
        let EventLoop { core, control, io, fx, .. } = self;
        if io.webhooks.is_empty() {
            return;
        }
        let Some(key) = io.keys.controller() else { return };
        let replica = core.replica();
        let is_synchronized = control.election().is_synced()
            && (replica.others_count() == 0 || replica.is_synchronized())
            && !io.coordination.is_ahead_of(replica);
        io.webhooks.poll(replica, control, is_synchronized, key, fx);
    }

    /// Passes one input to the core, and performs everything that follows from it.
    fn input(&mut self, input: impl Into<Input>) {
        self.fx.input(input);
        self.drive();
    }

    /// Passes the queued inputs to the core until none is left, and submits their writes as one transaction.
    fn drive(&mut self) {
        loop {
            while let Some(input) = self.next_input() {
                self.handle(input);
            }
            let Some(done) = self.io.disk.submit(&mut self.fx) else { return };
            done.into_iter().for_each(|ticket| self.on_durable(ticket));
        }
    }

    fn next_input(&mut self) -> Option<Input> {
        loop {
            if !self.core.replica().is_loading() && self.fx.take_report_due() {
                let effects = self.control.report(&self.core, &self.io, self.fx.now());
                effects.into_iter().for_each(|effect| self.apply(effect));
                self.update_agenda();
            }
            let input = self.fx.next_input()?;
            match &input {
                Input::Staged { .. } => {
                    let expects_peers = self.expects_peers();
                    let Some(input) = self.barrier.pass(input, expects_peers, self.fx.now()) else {
                        continue;
                    };
                    return Some(input);
                }
                Input::Gossip(
                    cairn_gossip::Input::Connected { peer, .. }
                    | cairn_gossip::Input::Disconnected { peer },
                ) => self.barrier.reset(peer),
                _ => {}
            }
            return Some(input);
        }
    }

    fn handle(&mut self, input: Input) {
        let mut outputs = std::mem::take(&mut self.outputs);
        self.core.handle(input, self.fx.now(), &mut outputs);
        if let Some(error) = self.shared.store.index_failure() {
            outputs.clear();
            self.fx.fail(error, false);
        }
        outputs.drain(..).for_each(|output| self.perform(output));
        self.outputs = outputs;
    }

    /// Completes a write. The core ignores duplicate tickets.
    fn on_durable(&mut self, ticket: TicketId) {
        match ticket {
            TicketId::Replica(ticket) => self.fx.input(cairn_gossip::Input::Persisted { ticket }),
            TicketId::Core(ticket) => self.fx.input(Input::Persisted { ticket }),
            TicketId::Shell(ticket) => {
                self.io.uploads.on_persisted(ticket, self.core.replica(), &mut self.fx)
            }
        }
    }

    /// Returns whether this node has, had or expects peers.
    fn expects_peers(&self) -> bool {
        let replica = self.core.replica();
        replica.others_count() > 0
            || !replica.down().is_empty()
            || !replica.config().seeds.is_empty()
            || self.io.coordination.has_seeds()
    }

    fn on_link_event(&mut self, event: LinkEvent) {
        let mut inputs = std::mem::take(&mut self.link_inputs);
        self.io.peers.handle(event, &mut inputs);
        for input in inputs.drain(..) {
            match input {
                cairn_gossip::Input::Received { from, frame } => self.on_frame(from, frame),
                cairn_gossip::Input::Connected { peer, .. } => {
                    self.input(input);
                    self.io.peers.on_new_link(peer, &mut self.fx);
                    self.drive();
                }
                other => self.input(other),
            }
        }
        self.link_inputs = inputs;
    }

    fn on_frame(&mut self, from: Peer, mut frame: Frame) {
        // Without a response, an ephemeral agent tries the next controller.
        let rejects_forward = matches!(frame.body, Body::Forward(_))
            && (self.drain.is_some() || !self.io.disk.accepts_events());
        if rejects_forward || self.io.disk.should_drop(&mut frame.body) {
            if matches!(frame.body, Body::Events { .. }) {
                self.input(cairn_gossip::Input::EventsDropped);
            }
            return;
        }
        let (io, fx) = (&mut self.io, &mut self.fx);
        match &frame.body {
            Body::Clock { .. } | Body::ClockCheck { .. } => {
                io.peers.on_clock_frame(from, &frame.body, fx);
                return self.drive();
            }
            Body::Reply { id, body } => return io.surveys.on_reply(from, *id, Reply::decode(body)),
            Body::Query { id, body } => {
                let (requester, question) =
                    (Requester { peer: from, id: *id }, SurveyRequest::decode(body));
                io.surveys.on_query(requester, question, self.core.replica(), &mut io.peers, fx);
                return self.drive();
            }
            _ => {}
        }
        let hop = frame.trace.as_deref().map(|trace| {
            let hop = tracing::info_span!("hop", node = self.shared.name, %from);
            crate::telemetry::set_remote_parent(&hop, Some(trace));
            hop
        });
        let _entered = hop.as_ref().map(tracing::Span::enter);
        if let Some(next) = hop.as_ref().and_then(crate::telemetry::traceparent) {
            frame.trace = Some(next);
        }
        if matches!(frame.body, Body::Heartbeat { .. } | Body::Summary { .. } | Body::Channel(_)) {
            self.io.live.contact().touch();
        }
        // A heartbeat lifts the barrier only on a peer's sole connection: with two, earlier frames may still
        // be in flight on the other.
        let is_synced = matches!(frame.body, Body::Heartbeat { .. })
            && self.io.peers.links().has_single_connection(&from);
        self.input(cairn_gossip::Input::Received { from, frame });
        if is_synced {
            self.barrier.mark_synced(from).into_iter().for_each(|staged| self.handle(staged));
            self.drive();
        }
    }
}

//! The fleet, its clients and its fault schedule, advanced one simulation event at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cairn_core::{ConsumerError, Delivery, SessionId};
use cairn_gossip::{Dot, Peer, Stream, Time, Token};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::config::{Faults, SimConfig};
use super::consumer::{Consumer, PendingAck};
use super::coordinator::Coordinator;
use super::disaster::ZoneFailure;
use super::disk::Requester;
use super::network::{End, Network, Packet};
use super::node::Node;
use super::publisher::Publisher;
use super::queue::Queue;
use super::rng::Rng;
use super::schedule::{InjectedFault, schedule};
use super::size::Sizes;
use super::tap::Tapped;
use super::timers::{self, FleetTimers};
use super::trace::Trace;
use super::{Counts, Report};
use crate::history::{History, Observation};
use crate::invariant::Violation;

/// A scheduled simulation event. Events with a `boot` are ignored once that process has ended.
#[derive(Debug)]
pub(super) enum SimEvent {
    Timer {
        node: usize,
        boot: u32,
        token: Token,
    },
    AgentTimer {
        node: usize,
        boot: u32,
    },
    Dialled {
        node: usize,
        boot: u32,
        to: usize,
        expected: Option<Peer>,
    },
    Arrived {
        connection: usize,
        side: usize,
        packet: Box<Packet>,
    },
    /// The node is ready to process its inbox.
    Idle {
        node: usize,
        boot: u32,
    },
    /// Closes the connection if it is idle.
    IdleCheck {
        connection: usize,
    },
    LinkEnded {
        end: End,
        peer: Peer,
        connection: usize,
    },
    Synced {
        node: usize,
        boot: u32,
    },
    Staged {
        node: usize,
        boot: u32,
        channel: String,
        generation: u64,
        digest: Digest,
    },
    Mapped {
        node: usize,
        boot: u32,
        channel: String,
        digest: Digest,
    },
    Completed {
        node: usize,
        boot: u32,
        input: Box<cairn_core::Input>,
    },
    Read {
        node: usize,
        boot: u32,
    },
    Publisher {
        index: usize,
        wake: u32,
    },
    Consumer {
        index: usize,
        wake: u32,
    },
    Deliver {
        index: usize,
        session: SessionId,
        delivery: Box<InFlightDelivery>,
    },
    Closed {
        session: SessionId,
        reason: ConsumerError,
    },
    AckNow {
        index: usize,
        session: SessionId,
    },
    CloseSession {
        node: usize,
        boot: u32,
        session: SessionId,
    },
    Crash {
        node: usize,
        boot: u32,
    },
    NewKey {
        node: usize,
        boot: u32,
    },
    Restart {
        node: usize,
    },
    /// Injects the fault at this position in the schedule.
    Inject {
        position: usize,
    },
    Heal,
    /// A slow process has used its time slice.
    Slow {
        node: usize,
        until: Time,
    },
    ZoneFails(ZoneFailure),
    SidecarFails {
        node: usize,
        loses_disk: bool,
    },
    /// A sidecar joins the isolated controller, which restarts unless it is still in this boot.
    SidecarJoins {
        boot: Option<u32>,
    },
    /// Leaders check their timers.
    Timers,
    /// Disk space and memory become available again.
    EndShortage {
        node: usize,
    },
    EndFaults,
    Settle,
}

/// A run fails above this mean number of events per node and virtual second; ten is typical.
const EVENT_RATE_MAX: u64 = 150;

/// Maximum number of queued events per node. Exceeding it fails the run.
const PENDING_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct InFlightDelivery {
    pub(super) delivery: Delivery,
    pub(super) payload: u64,
    pub(super) topic: String,
    pub(super) key: Option<cairn_gossip::EventKey>,
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) config: SimConfig,
    pub(super) faults: Faults,
    pub(super) injections: Vec<InjectedFault>,
    pub(super) rng: Rng,
    pub(super) now: Time,
    pub(super) queue: Queue<SimEvent>,
    pub(super) network: Network,
    pub(super) nodes: Vec<Node>,
    pub(super) last_host: u32,
    pub(super) publishers: Vec<Publisher>,
    pub(super) consumers: Vec<Consumer>,
    pub(super) coordinator: Coordinator,
    pub(super) timers: FleetTimers,
    pub(super) backups: super::restore::Backups,
    pub(super) faults_ended: bool,
    pub(super) done: bool,
    /// Time of the last delivery or successful publish.
    pub(super) last_progress: Time,
    /// Time of the last disk loss or healed partition.
    pub(super) last_loss: Time,
    pub(super) requests: u64,
    pub(super) publishing: BTreeMap<u64, usize>,
    pub(super) acking: BTreeMap<u64, PendingAck>,
    pub(super) sessions: BTreeMap<SessionId, usize>,
    /// The sessions that replaced consumers have requested.
    pub(super) replaced_sessions: BTreeSet<SessionId>,
    /// The publisher streams started in each epoch.
    pub(super) streams: BTreeMap<u32, BTreeSet<Stream>>,
    /// Delivery times of each event at every node. Only recorded for benchmarks.
    pub(super) delivery_times: Option<BTreeMap<Dot, Vec<Time>>>,
    pub(super) history: History,
    pub(super) trace: Trace,
    pub(super) counts: Counts,
    pub(super) peak_sizes: Sizes,
    pub(super) violations: Vec<Violation>,
    /// Reused between calls of a core.
    pub(super) outputs: Vec<cairn_core::Output>,
    /// The number of inputs to all cores.
    pub(super) inputs_count: usize,
    /// In the control-plane mode, the events that its shell has yet to handle, each with its node.
    pub(super) tap: Option<VecDeque<(usize, Tapped)>>,
    /// Connections that were refused because their ends belong to different fleets.
    pub(super) refused_handshakes: u64,
    /// A seeded control-plane defect: connections between different fleets are accepted.
    pub(super) ignores_fleets: bool,
    events: u64,
}

impl World {
    pub(super) fn new(seed: u64, config: &SimConfig) -> World {
        let mut rng = Rng::new(seed, 1);
        let faults = match config.epoch {
            Some(epoch) => Faults::month(epoch),
            None if config.is_elastic => Faults::elastic(config.nodes),
            None if config.has_disasters => Faults::disasters(&mut rng),
            None => Faults::draw(&mut rng),
        };
        let mut world = World::with_stopped_nodes(seed, config, faults, rng);
        for node in 0..world.nodes.len() {
            // Stagger the starts: early nodes must not depend on late ones.
            let is_sidecar = config.is_elastic && world.is_ephemeral(node);
            let after = Duration::from_millis(
                world.rng.between(0, if is_sidecar { 120_000 } else { 2_000 }),
            );
            world.after(after, SimEvent::Restart { node });
        }
        world.add_clients();
        if config.has_disasters {
            world.after(timers::TICK, SimEvent::Timers);
        }
        world.after(config.duration, SimEvent::EndFaults);
        world
    }

    /// Creates a fleet whose nodes have not started.
    pub(super) fn with_stopped_nodes(
        seed: u64,
        config: &SimConfig,
        faults: Faults,
        rng: Rng,
    ) -> World {
        let nodes = config.nodes.max(1) as usize;
        let mut injections = match &config.script {
            Some(script) => script.to_vec(),
            None => schedule(seed, &faults.intervals, config.duration),
        };
        if let Some(only) = &config.only {
            injections =
                only.iter().filter_map(|position| injections.get(*position).copied()).collect();
        }
        let fleet = (0..nodes).map(|index| Node::new(seed, index)).collect();
        let mut world = World {
            seed,
            config: config.clone(),
            faults,
            injections,
            now: Time::ZERO,
            queue: Queue::new(),
            network: Network::new(nodes, config.dial_out_from),
            nodes: fleet,
            last_host: nodes as u32 - 1,
            publishers: Vec::new(),
            consumers: Vec::new(),
            coordinator: Coordinator::default(),
            timers: FleetTimers::default(),
            backups: Default::default(),
            faults_ended: false,
            done: false,
            last_progress: Time::ZERO,
            last_loss: Time::ZERO,
            requests: 0,
            publishing: BTreeMap::new(),
            acking: BTreeMap::new(),
            sessions: BTreeMap::new(),
            replaced_sessions: BTreeSet::new(),
            streams: BTreeMap::new(),
            delivery_times: None,
            history: History::new(),
            trace: Trace::new(seed, config.verbose),
            counts: Counts::default(),
            peak_sizes: Sizes::default(),
            violations: Vec::new(),
            outputs: Vec::new(),
            inputs_count: 0,
            tap: None,
            refused_handshakes: 0,
            ignores_fleets: false,
            events: 0,
            rng,
        };
        world.trace.log(Time::ZERO, || format!("{:?}", world.faults));
        world.schedule_injection(0);
        world
    }

    /// Queues the fault at this position in the schedule, if there is one.
    pub(super) fn schedule_injection(&mut self, position: usize) {
        if let Some(injection) = self.injections.get(position) {
            self.queue.add(injection.at, SimEvent::Inject { position });
        }
    }

    pub(super) fn after(&mut self, delay: Duration, event: SimEvent) {
        self.queue.add(self.now.plus(delay), event);
    }

    pub(super) fn record(&mut self, observation: Observation) {
        self.trace.log(self.now, || format!("{observation:?}"));
        self.history.record(self.now, observation);
    }

    pub(super) fn next_request_id(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    pub(super) fn has(&self, bug: Bug) -> bool {
        self.config.bug == Some(bug)
    }

    pub(super) fn violate(&mut self, invariant: &'static str, message: String) {
        self.violations.push(Violation { invariant, at: self.now, message });
    }

    pub(super) fn run(mut self) -> Report {
        let node_seconds = self.config.duration.as_secs().max(1) * self.nodes.len() as u64;
        let events_max = node_seconds * EVENT_RATE_MAX;
        while !self.done && self.step() {
            let (count, pending) = (self.events, self.queue.len());
            if count >= events_max || pending >= PENDING_MAX * self.nodes.len() {
                let message = format!("runaway traffic: {count} events, {pending} pending");
                self.violate("I13", message);
                break;
            }
        }
        Report {
            seed: self.seed,
            nodes: self.config.nodes,
            violations: self.violations,
            trace_hash: self.trace.hash(),
            virtual_time: self.now,
            events: self.events,
            injections: self.injections,
            counts: self.counts,
            largest: self.peak_sizes,
            history: self.history,
        }
    }

    /// Processes the next event. Returns false if the queue is empty.
    pub(super) fn step(&mut self) -> bool {
        let Some((at, event)) = self.queue.pop() else {
            return false;
        };
        self.now = at;
        self.events += 1;
        match self.postponed(&event) {
            Some(at) => self.queue.add(at, event),
            None => self.dispatch(event),
        }
        true
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::Timer { node, boot, token } => {
                if self.nodes[node].is_running(boot) {
                    self.trace.fold(self.now, 1, node as u64, token.0);
                    self.handle_gossip(node, cairn_gossip::Input::Timer(token));
                }
            }
            SimEvent::AgentTimer { node, boot } => {
                if self.nodes[node].is_running(boot) {
                    self.trace.fold(self.now, 2, node as u64, 0);
                    self.handle(node, cairn_core::Input::Timer);
                }
            }
            SimEvent::Dialled { node, boot, to, expected } => {
                self.complete_dial(node, boot, to, expected)
            }
            SimEvent::Arrived { connection, side, packet } => {
                self.receive_packet(connection, side, *packet)
            }
            SimEvent::Idle { node, boot } => self.drain_inbox(node, boot),
            SimEvent::IdleCheck { connection } => self.close_if_idle(connection),
            SimEvent::LinkEnded { end, peer, connection } => self.link_ended(end, peer, connection),
            SimEvent::Synced { node, boot } => self.complete_sync(node, boot),
            SimEvent::Staged { node, boot, channel, generation, digest } => {
                self.finish_staging(node, boot, channel, generation, digest)
            }
            SimEvent::Mapped { node, boot, channel, digest } => {
                if self.nodes[node].is_running(boot) {
                    self.nodes[node].mapped.insert(channel, digest);
                }
            }
            SimEvent::Completed { node, boot, input } => {
                if self.nodes[node].is_running(boot) {
                    self.trace.fold(self.now, 11, node as u64, 0);
                    self.handle(node, *input);
                }
            }
            SimEvent::Read { node, boot } => {
                if self.nodes[node].is_running(boot) {
                    self.record_game_read(node);
                }
            }
            SimEvent::Publisher { index, wake } => self.wake_publisher(index, wake),
            SimEvent::Consumer { index, wake } => self.wake_consumer(index, wake),
            SimEvent::Deliver { index, session, delivery } => {
                self.deliver(index, session, *delivery)
            }
            SimEvent::Closed { session, reason } => self.on_session_closed(session, &reason),
            SimEvent::AckNow { index, session } => self.ack_now(index, session),
            SimEvent::CloseSession { node, boot, session } => {
                if self.nodes[node].is_running(boot) {
                    self.handle(node, cairn_core::Input::Close { session });
                }
            }
            SimEvent::Crash { node, boot } => {
                let victim = &self.nodes[node];
                if victim.is_running(boot)
                    && !victim.has_blocked_writes(self.now)
                    && !self.faults_ended
                {
                    self.crash(node);
                }
            }
            SimEvent::NewKey { node, boot } => {
                if self.nodes[node].is_running(boot) {
                    self.rotate_key(node);
                    // The restart may have interrupted the final release, and no node here reads the coordinator.
                    if self.faults_ended {
                        self.roll_out(true);
                        self.last_progress = self.now;
                    }
                }
            }
            SimEvent::Restart { node } => self.start(node),
            SimEvent::Inject { position } => self.inject(position),
            SimEvent::Slow { node, until } => self.slow_down(node, until),
            SimEvent::Heal => self.heal(),
            SimEvent::ZoneFails(failure) => self.continue_zone_failure(failure),
            SimEvent::SidecarFails { node, loses_disk } => self.fail_sidecar(node, loses_disk),
            SimEvent::SidecarJoins { boot } => self.join_isolated_controller(boot),
            SimEvent::Timers => self.run_timers(),
            SimEvent::EndShortage { node } => self.end_shortage(node),
            SimEvent::EndFaults => self.end_faults(),
            SimEvent::Settle => self.settle(),
        }
    }
}

/// Returns the input that reports a durable transaction to its requester.
pub(super) fn persisted_input(requester: Requester) -> cairn_core::Input {
    match requester {
        Requester::Replica(ticket) => cairn_gossip::Input::Persisted { ticket }.into(),
        Requester::Agent(ticket) => cairn_core::Input::Persisted { ticket },
    }
}

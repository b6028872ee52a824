//! The fleet, its clients and its fault schedule, advanced one simulation event at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cairn_core::{ConsumerError, Delivery, SessionId};
use cairn_gossip::{Dot, Peer, Stream, Time, Token};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::chance::Chance;
use super::config::{Faults, SimConfig};
use super::consumer::{AckSent, Consumer};
use super::coordinator::Coordinator;
use super::disaster::ZoneFailure;
use super::disk::Asked;
use super::network::{End, Network};
use super::node::Node;
use super::outbox::Packet;
use super::publisher::Publisher;
use super::queue::Queue;
use super::schedule::{Strike, schedule};
use super::size::Sizes;
use super::tap::Tapped;
use super::timers::{self, FleetTimers};
use super::trace::Trace;
use super::{Counts, Report};
use crate::history::{Happened, History};
use crate::invariant::Violation;

/// Something that will happen. `life` voids what belongs to a process that has died since.
#[derive(Debug)]
pub(super) enum Happening {
    Timer {
        node: usize,
        life: u32,
        token: Token,
    },
    AgentTimer {
        node: usize,
        life: u32,
    },
    Dialled {
        node: usize,
        life: u32,
        to: usize,
        wanted: Option<Peer>,
    },
    Arrived {
        connection: usize,
        side: usize,
        packet: Box<Packet>,
    },
    /// The node has time for what waits in its inbox.
    Idle {
        node: usize,
        life: u32,
    },
    /// Somebody looks whether anybody needs a connection.
    Needed {
        connection: usize,
    },
    LinkEnded {
        end: End,
        peer: Peer,
        connection: usize,
    },
    Synced {
        node: usize,
        life: u32,
    },
    Staged {
        node: usize,
        life: u32,
        channel: String,
        generation: u64,
        digest: Digest,
    },
    Mapped {
        node: usize,
        life: u32,
        channel: String,
        digest: Digest,
    },
    Answered {
        node: usize,
        life: u32,
        answer: Box<cairn_core::Input>,
    },
    Read {
        node: usize,
        life: u32,
    },
    Publisher {
        index: usize,
        wake: u32,
    },
    Consumer {
        index: usize,
        wake: u32,
    },
    Given {
        index: usize,
        session: SessionId,
        delivery: Box<Given>,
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
        life: u32,
        session: SessionId,
    },
    Crash {
        node: usize,
        life: u32,
    },
    NewKey {
        node: usize,
        life: u32,
    },
    Restart {
        node: usize,
    },
    /// A strike of the schedule.
    Strike {
        place: usize,
    },
    Heal,
    ZoneFails(ZoneFailure),
    SidecarFails {
        node: usize,
        loses_disk: bool,
    },
    /// Leaders check their timers.
    Timers,
    /// There is room on the disk again, and memory.
    Relieve {
        node: usize,
    },
    EndFaults,
    Settle,
}

/// Happenings in a virtual second of one node, on average over a run, that no healthy fleet
/// needs: usual are about ten. A run that has more ends.
const HAPPENINGS_MAX: u64 = 150;

/// Happenings to come, a node, that no healthy fleet needs. A run that has more ends.
const AHEAD_MAX: usize = 10_000;

/// A delivery on its way to a consumer.
#[derive(Debug)]
pub(super) struct Given {
    pub(super) delivery: Delivery,
    pub(super) payload: u64,
    pub(super) topic: String,
    pub(super) key: Option<cairn_gossip::EventKey>,
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) config: SimConfig,
    pub(super) faults: Faults,
    pub(super) strikes: Vec<Strike>,
    pub(super) chance: Chance,
    pub(super) now: Time,
    pub(super) queue: Queue<Happening>,
    pub(super) network: Network,
    pub(super) nodes: Vec<Node>,
    /// The number of the newest host.
    pub(super) hosts: u32,
    pub(super) publishers: Vec<Publisher>,
    pub(super) consumers: Vec<Consumer>,
    pub(super) coordinator: Coordinator,
    pub(super) timers: FleetTimers,
    /// Faults have ended.
    pub(super) calm: bool,
    pub(super) done: bool,
    /// When anything last reached a consumer or was answered to a publisher.
    pub(super) last_progress: Time,
    /// When the last disk was lost, or the last partition healed.
    pub(super) last_loss: Time,
    pub(super) requests: u64,
    pub(super) publishing: BTreeMap<u64, usize>,
    pub(super) acking: BTreeMap<u64, AckSent>,
    pub(super) sessions: BTreeMap<SessionId, usize>,
    /// The sessions that replaced consumers have requested.
    pub(super) replaced_sessions: BTreeSet<SessionId>,
    /// Lives of publishers that began, by epoch.
    pub(super) begun: BTreeMap<u32, BTreeSet<Stream>>,
    /// When each event was delivered, node by node, for whoever measures.
    pub(super) sightings: Option<BTreeMap<Dot, Vec<Time>>>,
    pub(super) history: History,
    pub(super) trace: Trace,
    pub(super) counts: Counts,
    pub(super) largest: Sizes,
    pub(super) violations: Vec<Violation>,
    /// Reused between calls of a core.
    pub(super) outputs: Vec<cairn_core::Output>,
    /// In the control-plane mode, the events that its shell has yet to handle, each with its node.
    pub(super) tap: Option<VecDeque<(usize, Tapped)>>,
    /// Connections that were refused because their ends belong to different fleets.
    pub(super) refused_handshakes: u64,
    /// A planted bug of the control-plane mode: such connections are accepted.
    pub(super) ignores_fleets: bool,
    happenings: u64,
}

impl World {
    pub(super) fn new(seed: u64, config: &SimConfig) -> World {
        let mut chance = Chance::new(seed, 1);
        let faults = match config.epoch {
            Some(epoch) => Faults::month(epoch),
            None if config.is_elastic => Faults::elastic(config.nodes),
            None if config.has_disasters => Faults::disasters(&mut chance),
            None => Faults::draw(&mut chance),
        };
        let mut world = World::of(seed, config, faults, chance);
        for node in 0..world.nodes.len() {
            // Some nodes are late: the others must not need them.
            let is_sidecar = config.is_elastic && world.is_ephemeral(node);
            let after = Duration::from_millis(
                world.chance.between(0, if is_sidecar { 120_000 } else { 2_000 }),
            );
            world.after(after, Happening::Restart { node });
        }
        world.add_clients();
        if config.has_disasters {
            world.after(timers::TICK, Happening::Timers);
        }
        world.after(config.duration, Happening::EndFaults);
        world
    }

    /// A fleet that nobody started yet.
    pub(super) fn of(seed: u64, config: &SimConfig, faults: Faults, chance: Chance) -> World {
        let nodes = config.nodes.max(1) as usize;
        let mut strikes = schedule(seed, &faults.every, config.duration);
        if let Some(only) = &config.only {
            strikes = only.iter().filter_map(|place| strikes.get(*place).copied()).collect();
        }
        let fleet = (0..nodes).map(|index| Node::new(seed, index)).collect();
        let mut world = World {
            seed,
            config: config.clone(),
            faults,
            strikes,
            now: Time::ZERO,
            queue: Queue::new(),
            network: Network::new(nodes),
            nodes: fleet,
            hosts: nodes as u32 - 1,
            publishers: Vec::new(),
            consumers: Vec::new(),
            coordinator: Coordinator::default(),
            timers: FleetTimers::default(),
            calm: false,
            done: false,
            last_progress: Time::ZERO,
            last_loss: Time::ZERO,
            requests: 0,
            publishing: BTreeMap::new(),
            acking: BTreeMap::new(),
            sessions: BTreeMap::new(),
            replaced_sessions: BTreeSet::new(),
            begun: BTreeMap::new(),
            sightings: None,
            history: History::new(),
            trace: Trace::new(seed, config.verbose),
            counts: Counts::default(),
            largest: Sizes::default(),
            violations: Vec::new(),
            outputs: Vec::new(),
            tap: None,
            refused_handshakes: 0,
            ignores_fleets: false,
            happenings: 0,
            chance,
        };
        world.trace.say(Time::ZERO, || format!("{:?}", world.faults));
        world.expect_strike(0);
        world
    }

    /// The next strike of the schedule will happen at its time.
    pub(super) fn expect_strike(&mut self, place: usize) {
        if let Some(strike) = self.strikes.get(place) {
            self.queue.add(strike.at, Happening::Strike { place });
        }
    }

    /// `what` will happen `by` later.
    pub(super) fn after(&mut self, by: Duration, what: Happening) {
        self.queue.add(self.now.plus(by), what);
    }

    pub(super) fn record(&mut self, happened: Happened) {
        self.trace.say(self.now, || format!("{happened:?}"));
        self.history.record(self.now, happened);
    }

    /// A number that no request had before.
    pub(super) fn request(&mut self) -> u64 {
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
        let happenings_max = node_seconds * HAPPENINGS_MAX;
        while !self.done && self.step() {
            let (count, ahead) = (self.happenings, self.queue.len());
            if count >= happenings_max || ahead >= AHEAD_MAX * self.nodes.len() {
                let message = format!("traffic explodes: {count} happenings, {ahead} to come");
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
            happenings: self.happenings,
            strikes: self.strikes,
            counts: self.counts,
            largest: self.largest,
            history: self.history,
        }
    }

    /// Whatever is next happens. False when nothing ever does.
    pub(super) fn step(&mut self) -> bool {
        let Some((at, happening)) = self.queue.pop() else {
            return false;
        };
        self.now = at;
        self.happenings += 1;
        self.happen(happening);
        true
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Timer { node, life, token } => {
                if self.nodes[node].lives(life) {
                    self.trace.fold(self.now, 1, node as u64, token.0);
                    self.tell(node, cairn_gossip::Input::Timer(token));
                }
            }
            Happening::AgentTimer { node, life } => {
                if self.nodes[node].lives(life) {
                    self.trace.fold(self.now, 2, node as u64, 0);
                    self.handle(node, cairn_core::Input::Timer);
                }
            }
            Happening::Dialled { node, life, to, wanted } => self.dialled(node, life, to, wanted),
            Happening::Arrived { connection, side, packet } => {
                self.arrived(connection, side, *packet)
            }
            Happening::Idle { node, life } => self.empty_inbox(node, life),
            Happening::Needed { connection } => self.close_unneeded(connection),
            Happening::LinkEnded { end, peer, connection } => {
                self.link_ended(end, peer, connection)
            }
            Happening::Synced { node, life } => self.synced(node, life),
            Happening::Staged { node, life, channel, generation, digest } => {
                self.staged(node, life, channel, generation, digest)
            }
            Happening::Mapped { node, life, channel, digest } => {
                if self.nodes[node].lives(life) {
                    self.nodes[node].mapped.insert(channel, digest);
                }
            }
            Happening::Answered { node, life, answer } => {
                if self.nodes[node].lives(life) {
                    self.trace.fold(self.now, 11, node as u64, 0);
                    self.handle(node, *answer);
                }
            }
            Happening::Read { node, life } => {
                if self.nodes[node].lives(life) {
                    self.read(node);
                }
            }
            Happening::Publisher { index, wake } => self.wake_publisher(index, wake),
            Happening::Consumer { index, wake } => self.wake_consumer(index, wake),
            Happening::Given { index, session, delivery } => self.given(index, session, *delivery),
            Happening::Closed { session, reason } => self.closed(session, &reason),
            Happening::AckNow { index, session } => self.ack_now(index, session),
            Happening::CloseSession { node, life, session } => {
                if self.nodes[node].lives(life) {
                    self.handle(node, cairn_core::Input::Close { session });
                }
            }
            Happening::Crash { node, life } => {
                let victim = &self.nodes[node];
                if victim.lives(life) && !victim.owes_writes(self.now) && !self.calm {
                    self.crash(node);
                }
            }
            Happening::NewKey { node, life } => {
                if self.nodes[node].lives(life) {
                    self.take_new_key(node);
                }
            }
            Happening::Restart { node } => self.start(node),
            Happening::Strike { place } => self.strike(place),
            Happening::Heal => self.heal(),
            Happening::ZoneFails(failure) => self.continue_zone_failure(failure),
            Happening::SidecarFails { node, loses_disk } => self.fail_sidecar(node, loses_disk),
            Happening::Timers => self.run_timers(),
            Happening::Relieve { node } => self.relieve(node),
            Happening::EndFaults => self.end_faults(),
            Happening::Settle => self.settle(),
        }
    }
}

/// What a transaction's end is told to.
pub(super) fn persisted(asked: Asked) -> cairn_core::Input {
    match asked {
        Asked::Replica(ticket) => cairn_gossip::Input::Persisted { ticket }.into(),
        Asked::Agent(ticket) => cairn_core::Input::Persisted { ticket },
    }
}

//! The agent's core as one plain struct: a replica, the consumers and the channels.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::{
    BundleRef, Cursor, Directive, NodeId, Replica, Selector, Sign, Time, Verify, VersionVector,
};

use crate::activation::Activation;
use crate::config::Config;
use crate::consumer::{Consumers, NodeState, Open};
use crate::cursor::Cursors;
use crate::error::ConsumerError;
use crate::input::Input;
use crate::log::Log;
use crate::output::Output;
use crate::owner::Owner;
use crate::status::{ActivationRecord, ChannelStatus, ConsumerStatus};

/// What an agent starts from: a pure function of what is on disk.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The replica's part.
    pub replica: cairn_gossip::Recovered,
    /// The last [`Write::Cursor`](crate::Write::Cursor) of each consumer.
    pub cursors: BTreeMap<String, Cursor>,
    /// The last [`Write::Idle`](crate::Write::Idle) of each consumer that has one.
    pub idle: BTreeMap<String, Duration>,
    /// The last [`Write::Owner`](crate::Write::Owner) of each consumer that has one.
    pub owners: BTreeMap<String, Owner>,
    /// The last [`Write::Activations`](crate::Write::Activations) of each channel.
    pub activations: BTreeMap<String, Vec<ActivationRecord>>,
}

/// Most new consumers that wait for this node to learn the fleet's present. More are told to retry.
const EARLY_MAX: usize = 1_024;

/// An agent without I/O: give it what happened, do what it says.
pub struct Agent {
    replica: Replica,
    consumers: Consumers,
    activation: Activation,
    log: Log,
    /// New consumers that came before anybody told what there is: they start from now, once that is
    /// known. Each has a deadline.
    early: Vec<(Open, Time)>,
    join_wait_max: Duration,
    /// The newest epoch that was in force here.
    epoch: u32,
    /// The newest directive of each channel on disk, until the start.
    recovered: Vec<(Directive, cairn_merkle::Digest)>,
    armed: Option<Time>,
    /// Reused, so that a call that only gossips allocates nothing here.
    scratch: Vec<cairn_gossip::Output>,
    /// As above.
    made: Vec<Output>,
}

impl Agent {
    /// An agent that has not started: give it [`cairn_gossip::Input::Start`] first.
    ///
    /// `seed` decides every choice that is not forced, for example whom to probe. Cost: linear in
    /// the recovered log.
    #[must_use]
    pub fn new(
        config: Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
    ) -> Agent {
        let Recovered { replica, cursors, idle, owners, activations } = recovered;
        let mut log = Log::new(replica.log.paging());
        replica.dropped.iter().for_each(|life| log.skip(life));
        log.evicted = replica.evicted.clone();
        let (headers, first) = (replica.log.clone(), replica.log_first);
        let stored: BTreeSet<_> = replica
            .bundles
            .iter()
            .filter(|bundle| {
                let held = |blob: &cairn_gossip::BlobRef| replica.blobs.contains_key(&blob.digest);
                bundle.blobs.iter().all(held)
            })
            .map(|bundle| bundle.digest)
            .collect();
        let directives = replica.channels.values().filter_map(|record| {
            let newest = record.newest()?;
            // It was verified before it was written; one that no longer reads is a damaged
            // disk, and then what was live stays live.
            Some((Directive::decode(&newest.body).ok()?, newest.digest()))
        });
        let node = NodeId::of_key(&sign.key());
        let mut agent = Agent {
            recovered: directives.collect(),
            consumers: Consumers::new(&config, Cursors::new(&config, cursors, &idle, &owners)),
            join_wait_max: config.join_wait_max,
            activation: Activation::new(&config, node, activations, stored),
            replica: Replica::new(config.gossip, verify, sign, replica, seed),
            log,
            early: Vec::new(),
            epoch: 0,
            armed: None,
            scratch: Vec::new(),
            made: Vec::new(),
        };
        for (local, header) in (first..).zip(headers.iter()) {
            agent.log.push(local, &header, &[], |key| agent.replica.first_copy(key));
        }
        agent.log.raise(agent.replica.vector().horizon());
        agent.epoch = agent.replica.epoch(Time::ZERO).0.number;
        agent
    }

    /// Drops the state of the epochs that the replica has expired. Returns whether the epoch
    /// changed.
    fn raise(&mut self, now: Time, out: &mut Vec<Output>) -> bool {
        let floor = self.replica.vector().horizon();
        let is_higher = floor > self.log.delivered().horizon();
        if is_higher {
            let knows_all = self.epoch >= floor;
            self.consumers.raise(floor, knows_all.then_some(&self.log), out);
            self.log.raise(floor);
        }
        let previous = std::mem::replace(&mut self.epoch, self.replica.epoch(now).0.number);
        is_higher || previous < self.epoch
    }

    fn open(&mut self, open: Open, out: &mut Vec<Output>) {
        self.list_running();
        let (log, replica) = (&self.log, &self.replica);
        // The present is the fleet's: this node may still be catching up with it.
        self.consumers.open(open, || log.lives.cursor(&replica.fleet_vector()), log, out);
    }

    fn list_running(&mut self) {
        let streams = self.replica.vector().iter().map(|(stream, _)| *stream);
        self.log.running = streams.filter(|stream| self.replica.is_running(stream)).collect();
    }

    /// Passes the replica's state to the consumers.
    fn observe(&mut self, now: Time) {
        self.consumers.node = NodeState {
            now,
            epoch: self.replica.stream().incarnation.epoch,
            era: self.replica.era(),
            is_synchronized: self.replica.is_synchronized(),
            has_peers: self.replica.others_count() > 0,
        };
    }

    /// Takes one thing that happened and adds what to do to `out`, in the order to do it.
    ///
    /// Never blocks, reads no clock and does no I/O. `now` never goes back.
    pub fn handle(&mut self, input: Input, now: Time, out: &mut Vec<Output>) {
        self.observe(now);
        match input {
            Input::Gossip(input) => self.gossip(input, now, out),
            Input::Timer => {
                self.armed.take_if(|at| *at <= now);
                for (Open { session, .. }, _) in
                    self.early.extract_if(.., |(_, deadline)| *deadline <= now)
                {
                    out.push(Output::Closed { session, reason: ConsumerError::NotSynchronized });
                }
                if self.consumers.has_unresolved() {
                    self.list_running();
                }
                self.consumers.expire(&self.log, out);
                self.consumers.walk(&self.log, out);
            }
            Input::Open { session, subscription, wall_ms } => {
                let open = Open { session, subscription, wall_ms };
                if !self.consumers.needs_peer(&open, self.replica.has_join_point()) {
                    self.open(open, out);
                } else if self.early.len() < EARLY_MAX {
                    self.early.push((open, now.plus(self.join_wait_max)));
                } else {
                    out.push(Output::Closed { session, reason: ConsumerError::NotSynchronized });
                }
            }
            Input::Delete { request, name } => self.consumers.delete(request, name, out),
            Input::Ack { request, name, cursor, instance } => {
                self.consumers.ack(request, (&name, instance), cursor, &self.log, out)
            }
            Input::Close { session } => {
                self.early.retain(|(open, _)| open.session != session);
                self.consumers.close(session, out);
            }
            Input::Persisted { ticket } => {
                if !self.consumers.persisted(ticket, &self.log, out) {
                    self.activation.persisted(ticket, out);
                }
            }
            Input::Unavailable { channel } => {
                if let Some(directive) = self.replica.directive(&channel) {
                    self.activation.fall_back(directive, out);
                }
            }
            Input::Prepared { digest } => self.activation.prepared(digest),
            Input::Staged { channel, generation, digest, result } => {
                self.activation.staged(&channel, generation, digest, result, out)
            }
            Input::ActivationFailed { channel, generation, fault } => {
                self.activation.failed(&channel, generation, fault, out)
            }
        }
        let early = self.early.first().map(|(_, deadline)| *deadline);
        if let Some(at) = self.consumers.wakes_at().into_iter().chain(early).min()
            && self.armed.is_none_or(|armed| at < armed)
        {
            self.armed = Some(at);
            out.push(Output::Arm { at });
        }
    }

    fn gossip(&mut self, input: cairn_gossip::Input, now: Time, out: &mut Vec<Output>) {
        match &input {
            cairn_gossip::Input::Start => {
                self.consumers.start();
                self.activation.start(out);
                for (directive, digest) in std::mem::take(&mut self.recovered) {
                    self.activation.heard(&directive, digest, out);
                }
            }
            cairn_gossip::Input::EnvelopeOpened { digest, result: Ok(_) } => {
                self.activation.verified(*digest, out)
            }
            _ => {}
        }
        let mut told = std::mem::take(&mut self.scratch);
        self.replica.handle(input, now, &mut told);
        self.observe(now);
        let mut log_changed = false;
        // What the replica says comes before what the agent makes of it, so that a shell knows a
        // directive and its trace before it is asked to stage.
        let mut made = std::mem::take(&mut self.made);
        for output in told.drain(..) {
            match &output {
                cairn_gossip::Output::Delivered { position, header, suppressed, .. } => {
                    self.log
                        .push(*position, header, suppressed, |key| self.replica.first_copy(key));
                    log_changed = true;
                }
                cairn_gossip::Output::Truncated { first } => {
                    self.log.forget(*first);
                    log_changed = true;
                }
                cairn_gossip::Output::Gap { streams, copies } => {
                    copies.iter().for_each(|(first, copy)| self.log.add_copy(*first, *copy));
                    streams.iter().for_each(|life| self.log.skip(life));
                    log_changed = true;
                }
                cairn_gossip::Output::ChannelChanged { directive, record, .. } => {
                    // Made of the same register by the replica, so there is a newest one.
                    if let Some(newest) = record.newest() {
                        self.activation.heard(directive, newest.digest(), &mut made);
                    }
                }
                cairn_gossip::Output::OpenEnvelope { digest, .. } => {
                    self.activation.fetched(*digest, &mut made);
                }
                cairn_gossip::Output::BundleStored { digest, .. } => {
                    self.activation.stored(*digest, &mut made);
                }
                cairn_gossip::Output::Persist { writes, .. } => {
                    for write in writes {
                        self.written_by_replica(write, &mut made);
                    }
                }
                _ => {}
            }
            out.push(Output::Gossip(output));
            out.append(&mut made);
        }
        self.scratch = told;
        self.made = made;
        // A session may have waited for what is forgotten now.
        if self.raise(now, out) || log_changed {
            if self.consumers.has_unresolved() {
                self.list_running();
            }
            self.consumers.pump(&self.log, out);
        }
        let has_compared = self.replica.has_join_point();
        let ready =
            self.early.extract_if(.., |(open, _)| !self.consumers.needs_peer(open, has_compared));
        ready.collect::<Vec<_>>().into_iter().for_each(|(open, _)| self.open(open, out));
    }

    /// The replica has something written: what goes live with it is written with it.
    fn written_by_replica(&mut self, write: &cairn_gossip::Write, out: &mut Vec<Output>) {
        match write {
            cairn_gossip::Write::RemoveBundle { digest, .. } => self.activation.removed(digest),
            cairn_gossip::Write::Evicted(stream, summary) => {
                self.log.evicted.insert(*stream, summary.clone());
            }
            cairn_gossip::Write::Channel { record, .. } => {
                // It was checked before it is written, so there is a newest one and it reads.
                if let Some(newest) = record.newest()
                    && let Ok(directive) = Directive::decode(&newest.body)
                {
                    self.activation.accepted(&directive, newest.digest(), out);
                }
            }
            _ => {}
        }
    }

    /// The version that a directive wants this node to serve: in a release in steps the old one,
    /// until its step comes.
    #[must_use]
    pub fn wanted<'a>(&self, directive: &'a Directive) -> &'a BundleRef {
        self.activation.version_of(directive)
    }

    /// What decides whether this node takes part in a rollout's step.
    #[must_use]
    pub fn who(&self) -> Selector<'_> {
        self.activation.who()
    }

    /// The replica, to read from.
    #[must_use]
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Whether a cursor is stored under this name.
    #[must_use]
    pub fn knows_consumer(&self, name: &str) -> bool {
        self.consumers.knows(name)
    }

    /// Everything delivered here, as a vector: what consumers can have seen at this node.
    #[must_use]
    pub fn delivered(&self) -> &VersionVector {
        self.log.delivered()
    }

    /// Where every channel is, in order of names. Linear in channels.
    #[must_use]
    pub fn channels(&self) -> Vec<ChannelStatus> {
        self.activation.status()
    }

    /// The consumers whose sessions wait for events that this node does not have.
    pub fn waiting_consumers(&self) -> impl Iterator<Item = &str> {
        self.consumers.waiting()
    }

    /// The number of consumer names, and its limit.
    #[must_use]
    pub fn consumers_count(&self) -> (usize, usize) {
        self.consumers.count()
    }

    /// Every consumer, in order of names. Linear in consumers times streams.
    #[must_use]
    pub fn consumers(&self, now: Time) -> Vec<ConsumerStatus> {
        let delivered = self.log.delivered();
        let behind = |cursor: &Cursor| {
            let seen = self.log.seen(cursor);
            delivered.missing_from(&seen).iter().map(|range| range.last - range.first + 1).sum()
        };
        let consumers = self.consumers.iter(now).map(|(name, cursor, idle)| ConsumerStatus {
            name: name.to_owned(),
            behind_count: behind(cursor),
            connected: idle.is_none(),
            idle_ms: idle.unwrap_or_default().as_millis() as u64,
        });
        consumers.collect()
    }
}

//! The agent's core, which combines the replica, the consumers and channel activation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cairn_gossip::config::Placement;
use cairn_gossip::{
    BundleRef, Cursor, Directive, FirstRequest, NodeId, Replica, Selector, Sign, Time, Verify,
    VersionVector,
};

use crate::activation::Activation;
use crate::config::Config;
use crate::consumer::{Consumers, NodeState, Open, Restore};
use crate::cursor::Cursors;
use crate::error::ConsumerError;
use crate::input::{Input, NAME_BYTES_MAX};
use crate::lineage::Lineage;
use crate::log::Log;
use crate::output::Output;
use crate::owner::Owner;
use crate::privilege::Privilege;
use crate::status::{ActivationRecord, ChannelStatus, ConsumerStatus};

/// The agent's state as recovered from disk.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub replica: cairn_gossip::Recovered,
    /// The last [`Write::Cursor`](crate::Write::Cursor) of each consumer.
    pub cursors: BTreeMap<String, Cursor>,
    /// The last [`Write::Idle`](crate::Write::Idle) of each consumer that has one. A name without a cursor has
    /// lost it, and resumes at the present with a gap.
    pub idle: BTreeMap<String, Duration>,
    /// The last [`Write::Owner`](crate::Write::Owner) of each consumer that has one.
    pub owners: BTreeMap<String, Owner>,
    /// The last [`Write::Privilege`](crate::Write::Privilege) of each consumer that has one.
    pub privileges: BTreeMap<String, Privilege>,
    /// The last [`Write::Activations`](crate::Write::Activations) of each channel.
    pub activations: BTreeMap<String, Vec<ActivationRecord>>,
    /// The last [`Output::SaveLineage`], continued with this boot by [`Lineage::begin`].
    pub lineage: Lineage,
}

/// Maximum number of new consumers that wait for this node to synchronize. Further consumers must retry.
const PENDING_OPENS_MAX: usize = 1_024;
/// Maximum number of their first requests that have a vector of their own. Further ones share the last, and so
/// start a little earlier.
const REQUEST_VECTORS_MAX: usize = 64;

/// The agent's sans-I/O state machine, which turns inputs into effects.
pub struct Agent {
    replica: Replica,
    consumers: Consumers,
    restore: Restore,
    activation: Activation,
    log: Log,
    /// New sessions that wait for this node to learn the join point from a peer, each with a deadline.
    pending_opens: Vec<(Open, Time)>,
    /// The first request of each name that has had to wait, until it has a cursor.
    first_requests: Vec<(String, FirstRequest)>,
    join_wait_max: Duration,
    /// The latest epoch that this node has applied.
    epoch: u32,
    /// The newest stored directive of each channel. The first start consumes them.
    recovered_directives: Option<Vec<(Directive, cairn_merkle::Digest)>>,
    /// The staged rollouts that wait for the event log, by channel. A canary must report itself before it activates.
    held_rollouts: BTreeMap<String, (Directive, cairn_merkle::Digest)>,
    armed: Option<Time>,
    /// Reused buffer for the replica's outputs, so that pure gossip does not allocate here.
    scratch: Vec<cairn_gossip::Output>,
    /// Reused buffer for the outputs derived from `scratch`.
    derived: Vec<Output>,
}

impl Agent {
    /// Creates an agent. Its first input must be [`cairn_gossip::Input::Start`].
    ///
    /// `seed` drives every random choice, such as probe targets. Takes time linear in the recovered log.
    #[must_use]
    pub fn new(
        config: Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
    ) -> Agent {
        let Recovered { replica, cursors, idle, owners, privileges, activations, lineage } =
            recovered;
        let mut log = Log::new(replica.log.paging());
        replica.dropped.iter().for_each(|prefix| log.skip(prefix));
        log.evicted = replica.evicted.clone();
        let stored: BTreeSet<_> = replica
            .bundles
            .iter()
            .filter(|bundle| {
                let is_stored =
                    |blob: &cairn_gossip::BlobRef| replica.blobs.contains_key(&blob.digest);
                bundle.blobs.iter().all(is_stored)
            })
            .map(|bundle| bundle.digest)
            .collect();
        let directives = replica.channels.values().filter_map(|record| {
            let newest = record.newest()?;
            // The directive was verified before it was written, so a decoding error means disk corruption.
            // The live version then stays live.
            Some((Directive::decode(&newest.body).ok()?, newest.digest()))
        });
        let node = NodeId::of_key(&sign.key());
        let placement = Placement {
            zone: config.zone.clone(),
            labels: config.labels.clone(),
            has_games: config.has_games,
        };
        let recovered_directives = Some(directives.collect());
        let gossip = cairn_gossip::Config {
            placement,
            // Only peers can tell a consumer that has lost its cursor where the present is.
            expects_seeds: config.gossip.expects_seeds
                || idle.keys().any(|name| !cursors.contains_key(name)),
            may_skip_history: cursors.is_empty(),
            ..config.gossip.clone()
        };
        let replica = Replica::new(gossip, verify, sign, replica, seed, &mut |batch| {
            log.push(batch.position, batch.header, batch.suppressed, batch.repeats)
        });
        log.raise_horizon(replica.vector().horizon());
        Agent {
            recovered_directives,
            restore: Restore::new(lineage, cursors.keys()),
            consumers: Consumers::new(
                &config,
                Cursors::new(&config, cursors, &idle, &owners, &privileges),
            ),
            join_wait_max: config.join_wait_max,
            activation: Activation::new(&config, node, activations, stored),
            epoch: replica.epoch(Time::ZERO).0.number,
            replica,
            log,
            pending_opens: Vec::new(),
            first_requests: Vec::new(),
            held_rollouts: BTreeMap::new(),
            armed: None,
            scratch: Vec::new(),
            derived: Vec::new(),
        }
    }

    /// Creates an agent that follows releases and kill switches while its event log is being read. It takes no
    /// publishes and no consumers until [`Agent::adopt_log`].
    #[must_use]
    pub fn without_log(
        config: Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
    ) -> Agent {
        let cairn_gossip::Recovered {
            node, boot, channels, notices, heads, bundles, blobs, ..
        } = recovered.replica;
        let empty = cairn_gossip::Recovered::empty(node, boot);
        let replica = cairn_gossip::Recovered { channels, notices, heads, bundles, blobs, ..empty };
        let (cursors, idle, owners, privileges, lineage) = Default::default();
        let records = Recovered {
            replica,
            cursors,
            idle,
            owners,
            privileges,
            activations: recovered.activations,
            lineage,
        };
        let mut agent = Agent::new(config, verify, sign, records, seed);
        agent.replica.await_log();
        agent
    }

    /// Takes the event log and the cursors of a new agent on the same store. See [`Replica::adopt_log`].
    pub fn adopt_log(&mut self, read: Agent) {
        self.replica.adopt_log(read.replica);
        (self.log, self.consumers, self.epoch) = (read.log, read.consumers, read.epoch);
        self.restore = read.restore;
    }

    /// Drops the state of expired epochs. Returns whether the epoch changed.
    fn expire_epochs(&mut self, now: Time, out: &mut Vec<Output>) -> bool {
        let horizon = self.replica.vector().horizon();
        let is_higher = horizon > self.log.delivered().horizon();
        if is_higher {
            let is_log_complete = self.epoch >= horizon;
            self.consumers.raise_horizon(horizon, is_log_complete.then_some(&self.log), out);
            self.log.raise_horizon(horizon);
        }
        let previous = std::mem::replace(&mut self.epoch, self.replica.epoch(now).0.number);
        is_higher || previous < self.epoch
    }

    /// Returns whether this node knows where a new or reset consumer starts.
    fn has_join_point(&self) -> bool {
        self.replica.has_join_point() && !self.restore.awaits_comparison(self.replica.known_boots())
    }

    fn open(&mut self, open: Open, out: &mut Vec<Output>) {
        self.refresh_running();
        let (log, replica) = (&self.log, &self.replica);
        let name = open.subscription.name.clone();
        let first = self.first_requests.iter().find(|(waiting, _)| *waiting == name);
        let start = || {
            // Start from the fleet's latest events, because this node may still be catching up.
            let (vector, has_gap) = first.map_or_else(
                || (replica.fleet_vector(), false),
                |(_, request)| replica.start_after_wait(request),
            );
            (log.incarnations.cursor(&vector), has_gap)
        };
        self.consumers.open(open, start, log, out);
        if self.consumers.contains(&name) {
            self.first_requests.retain(|(waiting, _)| *waiting != name);
        }
    }

    /// Records the first request of a new consumer that has to wait. Its retries start from the same position.
    fn note_first_request(&mut self, name: &str, at: Time) {
        let count = self.first_requests.len();
        let is_known = self.first_requests.iter().any(|(waiting, _)| waiting == name);
        if is_known || count >= PENDING_OPENS_MAX || name.len() > NAME_BYTES_MAX {
            return;
        }
        tracing::info!(consumer = name, "a new consumer has asked while this node starts");
        let shared = self.first_requests.last().filter(|_| count >= REQUEST_VECTORS_MAX);
        let vector = shared
            .map_or_else(|| Arc::new(self.replica.fleet_vector()), |last| last.1.vector.clone());
        self.first_requests.push((name.to_owned(), FirstRequest { at, vector }));
    }

    fn refresh_running(&mut self) {
        let streams = self.replica.vector().iter().map(|(stream, _)| *stream);
        self.log.running = streams.filter(|stream| self.replica.is_running(stream)).collect();
    }

    fn refresh_node_state(&mut self, now: Time) {
        self.consumers.node = NodeState {
            now,
            epoch: self.replica.stream().incarnation.epoch,
            era: self.replica.era(),
            is_synchronized: self.replica.is_synchronized(),
            has_peers: self.replica.others_count() > 0,
        };
    }

    /// Handles one input and appends the resulting effects to `out`, in order.
    ///
    /// Never blocks, reads no clock and does no I/O. `now` must be monotonic.
    pub fn handle(&mut self, input: Input, now: Time, out: &mut Vec<Output>) {
        self.refresh_node_state(now);
        match input {
            Input::Gossip(input) => self.on_gossip(input, now, out),
            Input::Timer => {
                self.armed.take_if(|at| *at <= now);
                for (Open { session, .. }, _) in
                    self.pending_opens.extract_if(.., |(_, deadline)| *deadline <= now)
                {
                    out.push(Output::Closed { session, reason: ConsumerError::NotSynchronized });
                }
                if self.consumers.has_unresolved() {
                    self.refresh_running();
                }
                self.consumers.expire(&self.log, out);
                self.consumers.resume_scans(&self.log, out);
            }
            Input::Open { session, subscription, wall_ms } => {
                let first = self.first_requests.iter().find(|(name, _)| *name == subscription.name);
                let waited = first.map_or(0, |(_, first)| now.since(first.at).as_millis() as u64);
                let subscribed_ms = wall_ms.saturating_sub(waited);
                let mut open = Open { session, subscription, wall_ms, subscribed_ms };
                let admitted =
                    self.restore.admit(&mut open.subscription, &mut self.consumers, &self.log, out);
                if let Err(reason) = admitted {
                    out.push(Output::Closed { session, reason });
                } else if !self.consumers.needs_peer(&open, self.has_join_point()) {
                    self.open(open, out);
                } else if self.pending_opens.len() < PENDING_OPENS_MAX {
                    let is_new = open.subscription.cursor.is_none();
                    if is_new {
                        self.note_first_request(&open.subscription.name, now);
                    }
                    self.pending_opens.push((open, now.plus(self.join_wait_max)));
                    if is_new {
                        self.on_gossip(cairn_gossip::Input::ConsumerWaits, now, out);
                    }
                } else {
                    out.push(Output::Closed { session, reason: ConsumerError::NotSynchronized });
                }
            }
            Input::AskedEarly { name, at } => {
                if !self.consumers.contains(&name) {
                    self.note_first_request(&name, at);
                    self.on_gossip(cairn_gossip::Input::ConsumerWaits, now, out);
                }
            }
            Input::Delete { request, name, privilege } => {
                self.consumers.delete(request, name, &privilege, out)
            }
            Input::DeclareRestore(verdict) => {
                self.restore.declare(verdict, &mut self.consumers, out)
            }
            // The reset has moved the consumer further. Storing the ack would hide its gap.
            Input::Ack { request, name, cursor, privilege, .. }
                if self.restore.is_outdated(
                    (&name, &privilege),
                    &cursor,
                    &self.consumers,
                    &self.log,
                ) =>
            {
                out.push(Output::Acked { request, result: Ok(()) })
            }
            Input::Ack { request, name, cursor, instance, privilege } => {
                self.consumers.ack(request, (&name, instance), cursor, &privilege, &self.log, out)
            }
            Input::Close { session } => {
                self.pending_opens.retain(|(open, _)| open.session != session);
                self.consumers.close(session, out);
            }
            Input::Persisted { ticket } => {
                self.restore.on_persisted(ticket, out);
                if !self.consumers.on_persisted(ticket, &self.log, out) {
                    self.activation.on_persisted(ticket, out);
                }
            }
            Input::Unavailable { channel } => {
                if let Some(directive) = self.replica.directive(&channel) {
                    self.activation.fall_back(directive, out);
                }
            }
            Input::Prepared { digest } => self.activation.on_prepared(digest),
            Input::Staged { channel, generation, digest, result } => {
                self.activation.on_staged(&channel, generation, digest, result, out)
            }
            Input::ActivationFailed { channel, generation, fault } => {
                self.activation.on_failed(&channel, generation, fault, out)
            }
        }
        let open_deadline = self.pending_opens.first().map(|(_, deadline)| *deadline);
        if let Some(at) = self.consumers.next_deadline().into_iter().chain(open_deadline).min()
            && self.armed.is_none_or(|armed| at < armed)
        {
            self.armed = Some(at);
            out.push(Output::Arm { at });
        }
    }

    fn on_gossip(&mut self, input: cairn_gossip::Input, now: Time, out: &mut Vec<Output>) {
        match &input {
            cairn_gossip::Input::Start => {
                self.consumers.start();
                if let Some(directives) = self.recovered_directives.take() {
                    self.activation.start(out);
                    for (directive, digest) in directives {
                        self.on_directive(&directive, digest, out);
                    }
                }
                for (directive, digest) in std::mem::take(&mut self.held_rollouts).into_values() {
                    self.on_directive(&directive, digest, out);
                }
            }
            cairn_gossip::Input::EnvelopeOpened { digest, result: Ok(_) } => {
                self.activation.on_verified(*digest, out)
            }
            _ => {}
        }
        let mut outputs = std::mem::take(&mut self.scratch);
        self.replica.handle(input, now, &mut outputs);
        self.refresh_node_state(now);
        let mut log_changed = false;
        // The replica's outputs precede the derived outputs, so that the shell has a directive and its trace
        // before the request to stage it.
        let mut derived = std::mem::take(&mut self.derived);
        for output in outputs.drain(..) {
            match &output {
                cairn_gossip::Output::Delivered {
                    position, header, suppressed, repeats, ..
                } => {
                    self.log.push(*position, header, suppressed, repeats);
                    log_changed = true;
                }
                cairn_gossip::Output::Truncated { first } => {
                    self.log.truncate_before(*first);
                    log_changed = true;
                }
                cairn_gossip::Output::Gap { streams, copies } => {
                    for (first, copy, names) in copies {
                        self.log.add_copy(*first, *copy, names);
                    }
                    streams.iter().for_each(|prefix| self.log.skip(prefix));
                    log_changed = true;
                }
                cairn_gossip::Output::ChannelChanged { directive, record, .. } => {
                    // The replica took `directive` from `record`, so the record is not empty.
                    if let Some(newest) = record.newest() {
                        self.on_directive(directive, newest.digest(), &mut derived);
                    }
                }
                cairn_gossip::Output::OpenEnvelope { digest, .. } => {
                    self.activation.on_fetched(*digest, &mut derived);
                }
                cairn_gossip::Output::BundleStored { digest, .. } => {
                    self.activation.on_stored(*digest, &mut derived);
                }
                cairn_gossip::Output::Persist { writes, .. } => {
                    for write in writes {
                        self.on_replica_write(write, &mut derived);
                    }
                }
                _ => {}
            }
            out.push(Output::Gossip(output));
            out.append(&mut derived);
        }
        self.scratch = outputs;
        self.derived = derived;
        self.restore.observe(self.replica.known_boots(), &mut self.consumers, out);
        // A session may have been waiting for events that have now expired.
        if self.expire_epochs(now, out) || log_changed {
            if self.consumers.has_unresolved() {
                self.refresh_running();
            }
            self.consumers.pump(&self.log, out);
        }
        let has_join_point = self.has_join_point();
        let ready = self
            .pending_opens
            .extract_if(.., |(open, _)| !self.consumers.needs_peer(open, has_join_point));
        ready.collect::<Vec<_>>().into_iter().for_each(|(open, _)| self.open(open, out));
    }

    fn is_held(&self, directive: &Directive) -> bool {
        let mut rollouts = directive.rollout.iter().filter(|_| self.replica.is_loading());
        rollouts.any(|rollout| rollout.added_by(&self.selector()).is_some())
    }

    fn on_directive(
        &mut self,
        directive: &Directive,
        digest: cairn_merkle::Digest,
        out: &mut Vec<Output>,
    ) {
        if self.is_held(directive) {
            self.held_rollouts.insert(directive.channel.clone(), (directive.clone(), digest));
        } else {
            self.held_rollouts.remove(&directive.channel);
            self.activation.on_directive(directive, digest, out);
        }
    }

    /// Observes a replica write, so that a resulting activation can share its fsync.
    fn on_replica_write(&mut self, write: &cairn_gossip::Write, out: &mut Vec<Output>) {
        match write {
            cairn_gossip::Write::RemoveBundle { digest, .. } => self.activation.on_removed(digest),
            cairn_gossip::Write::Evicted(stream, summary) => {
                self.log.evicted.insert(*stream, summary.clone());
            }
            cairn_gossip::Write::Channel { record, .. } => {
                // The record was validated, so it is not empty and decodes.
                if let Some(newest) = record.newest()
                    && let Ok(directive) = Directive::decode(&newest.body)
                    && !self.is_held(&directive)
                {
                    self.activation.on_accepted(&directive, newest.digest(), out);
                }
            }
            _ => {}
        }
    }

    /// Returns the version that `directive` assigns to this node. In a staged rollout, that is the baseline
    /// until a step selects the node.
    #[must_use]
    pub fn desired_version<'a>(&self, directive: &'a Directive) -> &'a BundleRef {
        self.activation.version_of(directive)
    }

    /// Returns the versions that [`Input::Unavailable`] has yet to try, in order of preference.
    #[must_use]
    pub fn fallbacks<'a>(&self, directive: &'a Directive) -> Vec<&'a BundleRef> {
        self.activation.fallbacks(directive)
    }

    /// Returns the attributes that rollout steps select this node by.
    #[must_use]
    pub fn selector(&self) -> Selector<'_> {
        self.activation.selector()
    }

    #[must_use]
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Returns whether a cursor is stored under `name`.
    #[must_use]
    pub fn has_consumer(&self, name: &str) -> bool {
        self.consumers.contains(name)
    }

    /// Returns whether a new consumer began with a gap, and has not acknowledged it.
    #[must_use]
    pub fn has_first_gap(&self, name: &str) -> bool {
        self.consumers.has_first_gap(name)
    }

    /// Returns whether stored cursors are refused with [`ConsumerError::CursorHeld`].
    #[must_use]
    pub fn holds_cursors(&self) -> bool {
        self.restore.is_held()
    }

    /// Returns the version vector of all events that are available to local consumers.
    #[must_use]
    pub fn delivered(&self) -> &VersionVector {
        self.log.delivered()
    }

    /// Returns the status of every channel, sorted by name. O(channels).
    #[must_use]
    pub fn channels(&self) -> Vec<ChannelStatus> {
        self.activation.status()
    }

    /// Returns the consumers whose sessions are blocked on missing events.
    pub fn waiting_consumers(&self) -> impl Iterator<Item = &str> {
        self.consumers.waiting()
    }

    /// Returns the number of consumer names, and its limit.
    #[must_use]
    pub fn consumers_count(&self) -> (usize, usize) {
        self.consumers.count()
    }

    /// Returns the status of every consumer in the scope of `client`, sorted by name. O(consumers × streams).
    #[must_use]
    pub fn consumers(&self, client: &Privilege, now: Time) -> Vec<ConsumerStatus> {
        let delivered = self.log.delivered();
        let behind = |cursor: &Cursor| {
            let seen = self.log.seen(cursor);
            delivered.missing_from(&seen).iter().map(|range| range.last - range.first + 1).sum()
        };
        let consumers =
            self.consumers.iter(client, now).map(|(name, cursor, idle)| ConsumerStatus {
                name: name.to_owned(),
                behind_count: behind(cursor),
                connected: idle.is_none(),
                idle_ms: idle.unwrap_or_default().as_millis() as u64,
            });
        consumers.collect()
    }

    /// Panics if the internal state is inconsistent. Call it between inputs. Its cost is linear in the state,
    /// except that it reads only the ends of the event log.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        self.replica.check_invariants();
        self.log.check_invariants();
        self.consumers.check_invariants(&self.log);
        self.activation.check_invariants();
        assert_eq!(self.log.delivered(), self.replica.vector(), "consumers see the replica's log");
        assert!(self.pending_opens.len() <= PENDING_OPENS_MAX);
        assert!(self.pending_opens.is_sorted_by_key(|(_, deadline)| *deadline));
    }
}

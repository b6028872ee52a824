//! TCP between agents: one bidirectional link per peer, regardless of which side dialled.
//!
//! | module | contents |
//! |---|---|
//! | `dial`, `accept`, `budget` | outbound and inbound connections, and their limits under overload |
//! | `handshake` | TLS, then a hello from each side that proves ownership of the node's key |
//! | `connection`, `reader`, `keepalive` | an established connection |
//! | `compression` | compressed frames, for content |
//! | `fleet` | rejection of nodes from other fleets |
//! | `queue`, `inbox` | the send queue of one peer, and the receive queue of all |
//! | `refusals` | counting and rate-limited logging of refused connections |
//! | `too_old` | the findings about agents whose protocol is too old |
//!
//! Two nodes may dial each other simultaneously, or one may redial a silent peer. Both connections are then read.
//! The node with the smaller id writes on the newer connection, and the other node writes on the connection where it last received a
//! frame. Once the smaller node gets a reply on the newer connection, it closes the older one.
//!
//! No timer delays writes: a frame from the core is written as soon as the socket accepts it, together with
//! any other queued frames. A peer that reads too slowly overflows its queue and is disconnected;
//! anti-entropy repairs its state when the core reconnects.
//!
//! Links are bidirectional, so a node that can only dial out is a full member.

mod accept;
mod budget;
mod compression;
mod connection;
mod dial;
mod error;
mod fleet;
mod handshake;
mod inbox;
mod keepalive;
mod lockouts;
mod probe;
mod queue;
mod reader;
mod refusals;
#[cfg(test)]
mod tests;
mod too_old;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use cairn_control::archive::identity::Pin;
use cairn_gossip::{Address, Body, Class, Frame, Hello, Input, NodeId, Peer};
use cairn_trust::identity::Identity;
use cairn_trust::tls::{Credentials, Proof};
use cairn_types::health::Finding;
use handshake::Handshaker;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

use crate::telemetry::Metrics;
use queue::Queue;
use refusals::Refusals;

pub use error::LinkError;
pub use handshake::Authenticated;
pub(crate) use inbox::Inbox;
pub(crate) use probe::check_port;
pub use probe::{Path, probe, test_path};

/// An event from a link task to the event loop. [`Links::handle_event`] translates it into inputs for the core.
#[derive(Debug)]
pub enum LinkEvent {
    /// An inbound connection completed the handshake.
    Accepted(Box<Authenticated>),
    /// A dial succeeded or failed.
    Dialled {
        target: Target,
        /// Identifies the attempt, so that the result of an abandoned dial is ignored.
        attempt: u64,
        result: Result<Box<Authenticated>, LinkError>,
    },
    Received {
        peer: Peer,
        connection: u64,
        frame: Frame,
    },
    /// A connection ended.
    Ended {
        peer: Peer,
        connection: u64,
        reason: LinkError,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Peer(Peer),
    /// Any node at this address.
    Seed(Address),
}

/// Number of seed errors at which all are cleared. Current errors reappear on the next dial.
const SEED_ERRORS_MAX: usize = 256;

/// Timeout at shutdown for flushing the queues, and again for closing the links.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// Enough for a handshake with another continent.
const LAST_DIAL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct LinkLimits {
    /// Maximum size of one peer's send queue.
    pub peer_queue_bytes_max: usize,
    /// Maximum total size of all send queues. Beyond it, a peer with a backlog is disconnected.
    pub queue_bytes_max: usize,
    /// Maximum number of links. Further links are refused.
    pub links_count_max: usize,
    /// Time without a received frame after which a link is closed. A third of it limits each write, and the
    /// arrival of the rest of a frame.
    pub idle_timeout: Duration,
    /// Timeout for connecting and for the handshake.
    pub connect_timeout: Duration,
    /// Whether a node without a fleet id waits for its coordinator's before it adopts an inbound peer's.
    pub awaits_etcd: bool,
    /// The fleets that this node may join.
    pub fleet_pin: Pin,
}

/// All links of one agent.
pub struct Links {
    own: Peer,
    handshaker: Arc<Handshaker>,
    limits: LinkLimits,
    events: mpsc::Sender<LinkEvent>,
    links: BTreeMap<Peer, Link>,
    dials: BTreeMap<Target, Dial>,
    /// The last error for each seed that is unreachable.
    seed_errors: BTreeMap<Address, String>,
    /// The last id given to a connection or dial attempt.
    last_id: u64,
    queued_bytes: Arc<AtomicUsize>,
    refusals: Arc<Refusals>,
    metrics: Arc<Metrics>,
    accept_task: Option<JoinHandle<()>>,
}

/// The send queue and connections of one peer. There is no connection while the peer is being dialed.
struct Link {
    queue: Arc<Queue>,
    keep_alive: Arc<AtomicBool>,
    /// Ordered oldest first.
    connections: Vec<ConnectionHandle>,
}

struct ConnectionHandle {
    id: u64,
    from: Option<SocketAddr>,
    proof: Proof,
    stop: Arc<Notify>,
    task: JoinHandle<()>,
}

struct Dial {
    attempt: u64,
    task: JoinHandle<()>,
}

impl Links {
    /// Only dials, until [`Links::listen`]. `hello` is this node's handshake frame, without a proof.
    pub fn new(
        hello: Hello,
        identity: Identity,
        credentials: Arc<Credentials>,
        limits: LinkLimits,
        events: mpsc::Sender<LinkEvent>,
        metrics: Arc<Metrics>,
    ) -> Links {
        let (own, timeout) = (hello.peer(), limits.connect_timeout);
        let fleet = watch::Sender::new(hello.fleet);
        let handshaker = Arc::new(Handshaker {
            hello,
            fleet,
            pin: limits.fleet_pin.clone(),
            lockouts: lockouts::Lockouts::default(),
            too_old: too_old::TooOld::default(),
            budget: budget::Budget::default(),
            awaits_etcd: watch::Sender::new(limits.awaits_etcd),
            identity,
            credentials,
            timeout,
        });
        let refusals = Arc::new(Refusals::new(metrics.clone()));
        Links {
            own,
            handshaker,
            limits,
            events,
            links: BTreeMap::new(),
            dials: BTreeMap::new(),
            seed_errors: BTreeMap::new(),
            last_id: 0,
            queued_bytes: Arc::default(),
            refusals,
            metrics,
            accept_task: None,
        }
    }

    pub fn listen(&mut self, listener: TcpListener) {
        let (handshaker, refusals) = (self.handshaker.clone(), self.refusals.clone());
        let acceptor = accept::accept(listener, handshaker, refusals, self.events.clone());
        self.accept_task = Some(tokio::spawn(acceptor));
    }

    /// Closes every link and abandons every dial. Returns the peers, for which the caller reports `Disconnected`.
    pub fn close_all(&mut self) -> Vec<Peer> {
        std::mem::take(&mut self.dials).values().for_each(|dial| dial.task.abort());
        let links = std::mem::take(&mut self.links);
        links.values().flat_map(|link| &link.connections).for_each(|open| open.stop.notify_one());
        links.into_keys().collect()
    }

    /// Keeps a link to a peer open, dialing `addr` if there is no link yet.
    pub fn connect(&mut self, peer: Peer, addr: &Address) {
        self.link_or_dial(peer, addr).keep_alive.store(true, Ordering::Relaxed);
    }

    /// Stops keeping a link alive. It closes once both sides are idle.
    pub fn release(&mut self, peer: &Peer) {
        if let Some(link) = self.links.get(peer) {
            link.keep_alive.store(false, Ordering::Relaxed);
        }
    }

    /// Applies [`cairn_gossip::Replica::overload`] to handshakes.
    pub fn set_overload(&self, score: u32) {
        self.handshaker.budget.set_overload(score);
    }

    /// Dials a peer although it has a link, whose connection may be dead.
    pub fn redial(&mut self, peer: Peer, addr: Address) {
        let target = Target::Peer(peer);
        if !self.dials.contains_key(&target) {
            self.dial(target, addr);
        }
    }

    /// Returns whether `node` answers a handshake at `addr`. No link results.
    pub(crate) fn is_at(&self, node: NodeId, addr: Address) -> impl Future<Output = bool> + use<> {
        let handshaker = self.handshaker.clone();
        async move {
            let Handshaker { credentials, hello, timeout, .. } = &*handshaker;
            let answer = probe(&addr, credentials, hello.cluster, *timeout).await;
            answer.is_ok_and(|hello| NodeId::of_key(&hello.key) == node)
        }
    }

    pub fn dial_seed(&mut self, addr: Address) {
        let target = Target::Seed(addr.clone());
        if !self.dials.contains_key(&target) {
            self.dial(target, addr);
        }
    }

    /// Returns the error of the last dial to a seed, if it failed.
    pub fn seed_error(&self, seed: &Address) -> Option<&str> {
        self.seed_errors.get(seed).map(String::as_str)
    }

    /// Returns a finding for each agent that was refused in the last few seconds because of its release.
    pub fn findings(&self) -> Vec<Finding> {
        self.handshaker.too_old.findings()
    }

    /// Queues a frame. A peer without a link is dialed at `at`; if that is `None`, the frame is dropped.
    ///
    /// # Errors
    /// [`LinkError::Slow`] if the peer's queue is full. The link is dropped, and the caller must report
    /// `Disconnected` to the core.
    pub fn send(
        &mut self,
        peer: Peer,
        at: Option<&Address>,
        class: Class,
        frame: &Frame,
    ) -> Result<(), LinkError> {
        let link = match (self.links.get(&peer), at) {
            (Some(link), _) => link,
            (None, Some(addr)) => self.link_or_dial(peer, addr),
            (None, None) => return Ok(()),
        };
        let bytes = match frame.encode() {
            Ok(bytes) => bytes,
            Err(error) => {
                tracing::error!(%peer, %error, "cannot encode an outgoing frame; dropped");
                return Ok(());
            }
        };
        if let Err(full) = link.queue.push(class, bytes) {
            self.drop_link(&peer);
            self.metrics.link_dropped();
            let (queued_bytes, bytes_max) = (full.queued_bytes, full.bytes_max);
            return Err(LinkError::Slow { queued_bytes, bytes_max });
        }
        Ok(())
    }

    /// Returns whether a peer has exactly one connection, so that its frames arrive in order.
    pub fn has_single_connection(&self, peer: &Peer) -> bool {
        self.links.get(peer).is_some_and(|link| link.connections.len() == 1)
    }

    /// Returns a handle for sending to a linked peer from outside the event loop.
    pub fn queue(&self, peer: &Peer) -> Option<LinkQueue> {
        let link = self.links.get(peer)?;
        Some(LinkQueue { queue: link.queue.clone() })
    }

    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Closes every connection whose credentials are no longer trusted. The core redials as needed.
    pub fn recheck(&mut self) {
        let now = SystemTime::now();
        for handle in self.links.values_mut().flat_map(|link| &link.connections) {
            if !self.handshaker.credentials.still_accepts(&handle.proof, now) {
                tracing::info!(from = ?handle.from, "{}", LinkError::Expired);
                handle.stop.notify_one();
            }
        }
    }

    /// Updates the link state, and appends the resulting inputs for the core in order.
    pub fn handle_event(&mut self, event: LinkEvent, inputs: &mut Vec<Input>) {
        match event {
            LinkEvent::Accepted(conn) => self.on_established(*conn, inputs),
            LinkEvent::Dialled { target, attempt, result } => {
                if self.dials.get(&target).is_none_or(|dial| dial.attempt != attempt) {
                    return;
                }
                self.dials.remove(&target);
                self.on_dialed(target, result, inputs);
            }
            LinkEvent::Received { peer, connection, frame } => {
                let Some(link) = self.links.get(&peer) else { return };
                if link.connections.len() > 1 {
                    link.deduplicate(connection, self.own < peer);
                }
                match frame.body {
                    Body::Hello(hello)
                        if hello.fleet.is_some() && self.handshaker.waits_for_etcd() =>
                    {
                        self.drop_link(&peer);
                        inputs.push(Input::Disconnected { peer });
                    }
                    Body::Hello(hello) => drop(self.check_fleet(peer, hello.fleet, inputs)),
                    _ => inputs.push(Input::Received { from: peer, frame }),
                }
            }
            LinkEvent::Ended { peer, connection, reason } => {
                let Some(link) = self.links.get_mut(&peer) else { return };
                let index = link.connections.iter().position(|handle| handle.id == connection);
                let Some(ended) = index.map(|index| link.connections.remove(index)) else { return };
                match ended.from {
                    Some(from) => self.refusals.record(from.ip(), &reason),
                    None => tracing::debug!(%peer, %reason, "peer link closed"),
                }
                match link.connections.last() {
                    Some(other) => link.queue.set_writer(other.id),
                    None => {
                        self.links.remove(&peer);
                        inputs.push(Input::Disconnected { peer });
                    }
                }
            }
        }
    }

    fn on_dialed(
        &mut self,
        target: Target,
        result: Result<Box<Authenticated>, LinkError>,
        inputs: &mut Vec<Input>,
    ) {
        let reached = match result {
            Ok(conn) => {
                let peer = conn.peer;
                if let Target::Seed(addr) = &target {
                    self.seed_errors.remove(addr);
                }
                self.on_established(*conn, inputs);
                Some(peer)
            }
            Err(reason) => {
                let hint = reason.hint().unwrap_or_default();
                match (&target, reason.fault()) {
                    // Operators need to see seed errors. The core retries continually, so log only changes.
                    (Target::Seed(addr), _) => {
                        self.refusals.record_foreign(addr, &reason);
                        if self.seed_errors.len() >= SEED_ERRORS_MAX {
                            self.seed_errors.clear();
                        }
                        let reason = match hint {
                            "" => reason.to_string(),
                            hint => format!("{reason}; {hint}"),
                        };
                        let previous = self.seed_errors.insert(addr.clone(), reason.clone());
                        if previous.as_ref() != Some(&reason) {
                            tracing::info!(
                                %addr,
                                reason,
                                "cannot join the cluster through this seed; retrying"
                            );
                        }
                    }
                    (Target::Peer(peer), _) => {
                        tracing::debug!(%peer, %reason, hint, "peer unreachable")
                    }
                }
                None
            }
        };
        match target {
            Target::Seed(seed) => {
                inputs.extend(reached.map(|peer| Input::SeedResolved { seed, peer }));
            }
            Target::Peer(peer) => {
                // Keep the link if the peer has dialed this node meanwhile.
                if self.links.get(&peer).is_some_and(|link| link.connections.is_empty()) {
                    self.links.remove(&peer);
                    inputs.push(Input::Disconnected { peer });
                }
            }
        }
    }

    /// Registers an authenticated connection and spawns its task.
    fn on_established(&mut self, conn: Authenticated, inputs: &mut Vec<Input>) {
        let Authenticated { peer, addr, fleet, own_fleet, stream } = conn;
        if peer == self.own || !self.check_fleet(peer, fleet, inputs) {
            return;
        }
        let from = stream.tcp().peer_addr().ok();
        if !self.links.contains_key(&peer) && self.links.len() >= self.limits.links_count_max {
            if let Some(from) = from {
                let max = self.limits.links_count_max;
                self.refusals.record(from.ip(), &LinkError::TooMany { max });
            }
            return;
        }
        self.last_id += 1;
        let id = self.last_id;
        let link = self.link(peer);
        let (stop, proof) = (Arc::new(Notify::new()), stream.proof().clone());
        let (queue, keep_alive) = (link.queue.clone(), link.keep_alive.clone());
        let first = link.connections.is_empty();
        let connection = connection::Connection {
            id,
            peer,
            queue: queue.clone(),
            keep_alive,
            stop: stop.clone(),
            limits: self.limits.clone(),
            events: self.events.clone(),
        };
        let task = tokio::spawn(connection.run(stream));
        let link = self.link(peer);
        link.connections.push(ConnectionHandle { id, from, proof, stop, task });
        // A third connection means a misbehaving peer or repeated network failures.
        if link.connections.len() > 2 {
            link.connections.remove(0).stop.notify_one();
        }
        queue.set_writer(id);
        inputs.push(if first {
            Input::Connected { peer, addr }
        } else {
            Input::Reconnected { peer }
        });
        if own_fleet != self.fleet() {
            self.announce(peer, inputs);
        }
    }

    fn link_or_dial(&mut self, peer: Peer, addr: &Address) -> &Link {
        let target = Target::Peer(peer);
        if !self.links.contains_key(&peer) && !self.dials.contains_key(&target) {
            self.dial(target, addr.clone());
        }
        self.link(peer)
    }

    fn link(&mut self, peer: Peer) -> &mut Link {
        let (limits, total, metrics) = (&self.limits, &self.queued_bytes, &self.metrics);
        self.links.entry(peer).or_insert_with(|| {
            let (peer_max, total_max) = (limits.peer_queue_bytes_max, limits.queue_bytes_max);
            Link {
                queue: Arc::new(Queue::new(peer_max, total.clone(), total_max, metrics.clone())),
                keep_alive: Arc::default(),
                connections: Vec::new(),
            }
        })
    }

    fn dial(&mut self, target: Target, addr: Address) {
        self.last_id += 1;
        let attempt = self.last_id;
        let (handshaker, events, own) =
            (self.handshaker.clone(), self.events.clone(), self.own.node);
        let key = target.clone();
        // Directives arrive over open links, so a node that has hardly any must not wait for the budget.
        let mut open = self.links.values().filter(|link| !link.connections.is_empty());
        let is_urgent = matches!(target, Target::Seed(_)) || open.nth(1).is_none();
        let task = tokio::spawn(async move {
            let is_target = |node: &cairn_gossip::NodeId| match &target {
                Target::Peer(peer) => *node == peer.node,
                // A DNS name may resolve to the whole fleet, including this node.
                Target::Seed(_) => *node != own,
            };
            let dial = dial::dial(&handshaker, &addr, is_target);
            let result = if is_urgent { dial.await } else { handshaker.budget.admit(dial).await };
            let result = result.map(Box::new);
            // Sending fails only while the agent is stopping.
            let _ = events.send(LinkEvent::Dialled { target, attempt, result }).await;
        });
        self.dials.insert(key, Dial { attempt, task });
    }

    /// Drops a link immediately. Reporting `Disconnected` is left to the caller.
    fn drop_link(&mut self, peer: &Peer) {
        if let Some(dial) = self.dials.remove(&Target::Peer(*peer)) {
            dial.task.abort();
        }
        if let Some(link) = self.links.remove(peer) {
            link.connections.iter().for_each(|handle| handle.task.abort());
        }
    }
}

impl Link {
    /// Converges on one of two connections after a frame was received.
    fn deduplicate(&self, received_on: u64, has_smaller_id: bool) {
        if !has_smaller_id {
            self.queue.set_writer(received_on);
        } else if self.connections.last().is_some_and(|newest| newest.id == received_on)
            && let Some(older) = self.connections.first()
        {
            older.stop.notify_one();
        }
    }
}

/// The writing end of one link, for tasks that read the disk on behalf of a peer.
pub struct LinkQueue {
    queue: Arc<Queue>,
}

impl LinkQueue {
    /// Queues frames in order until the queue is full; the peer requests the rest again. Content is
    /// compressed, so call this on a thread that may block.
    pub fn offer(&self, class: Class, frames: &[Frame]) {
        for frame in frames {
            let compresses = matches!(frame.body, Body::BlobChunk { .. });
            let pushed = frame.encode().map(|bytes| {
                self.queue
                    .push(class, if compresses { compression::compress(bytes) } else { bytes })
            });
            if !matches!(pushed, Ok(Ok(()))) {
                tracing::debug!(
                    "link queue full; remaining frames dropped until the peer requests them again"
                );
                return;
            }
        }
    }
}

impl Links {
    /// Briefly flushes the send queues, then closes every link. With `awaits_dials`, there is time to connect first.
    pub async fn finish(mut self, awaits_dials: bool) {
        // A peer that checks the port after the `Leave` must find it closed, or it takes this host for a silent one.
        self.accept_task.iter().for_each(JoinHandle::abort);
        let drained = async {
            while self.queued_bytes() > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        // Frames for a peer that is not reading, or is still being dialed, are dropped.
        let _ = tokio::time::timeout(
            if awaits_dials { LAST_DIAL_TIMEOUT } else { DRAIN_TIMEOUT },
            drained,
        )
        .await;
        let open = self.links.values_mut().flat_map(|link| link.connections.drain(..));
        let tasks = open.map(|open| {
            open.stop.notify_one();
            open.task
        });
        let tasks: Vec<_> = tasks.collect();
        let aborts: Vec<_> = tasks.iter().map(JoinHandle::abort_handle).collect();
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, futures::future::join_all(tasks)).await;
        aborts.iter().for_each(tokio::task::AbortHandle::abort);
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.accept_task.iter().for_each(JoinHandle::abort);
        self.dials.values().for_each(|dial| dial.task.abort());
        for handle in self.links.values().flat_map(|link| &link.connections) {
            handle.task.abort();
        }
    }
}

//! TCP between agents: one bidirectional link per peer, regardless of which side dialled.
//!
//! | module | contents |
//! |---|---|
//! | `dial`, `accept` | outbound and inbound connections |
//! | `handshake` | TLS, then a hello from each side that proves ownership of the node's key |
//! | `connection`, `reader` | an established connection |
//! | `compression` | compressed frames, for content |
//! | `fleet` | rejection of nodes from other fleets |
//! | `queue` | the send queue of one peer |
//! | `refusals` | counting and rate-limited logging of refused connections |
//!
//! Two nodes may dial each other simultaneously. Both connections are then read. The node with the smaller
//! id writes on the newer connection, and the other node writes on the connection where it last received a
//! frame. Once the smaller node gets a reply on the newer connection, it closes the older one.
//!
//! No timer delays writes: a frame from the core is written as soon as the socket accepts it, together with
//! any other queued frames. A peer that reads too slowly overflows its queue and is disconnected;
//! anti-entropy repairs its state when the core reconnects.
//!
//! Links are bidirectional, so a node that can only dial out is a full member.

mod accept;
mod compression;
mod connection;
mod dial;
mod error;
mod fleet;
mod handshake;
mod lockouts;
mod queue;
mod reader;
mod refusals;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use cairn_control::archive::identity::Pin;
use cairn_gossip::frame::PROTOCOL_MIN;
use cairn_gossip::{Address, Body, Class, Frame, Hello, Input, Peer};
use cairn_trust::identity::Identity;
use cairn_trust::tls::{Credentials, Proof};
use handshake::Greeter;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

use crate::telemetry::Metrics;
use queue::Queue;
use refusals::Refusals;

pub use error::LinkError;
pub use handshake::Greeted;

/// What the tasks of the links tell the loop; [`Links::happened`] makes of it what the core hears.
#[derive(Debug)]
pub enum LinkEvent {
    /// Somebody dialled us and is a peer.
    Accepted(Box<Greeted>),
    /// Dialling ended.
    Dialled {
        /// Whom.
        target: Target,
        /// Which attempt: one that was given up must not speak for its successor.
        attempt: u64,
        /// Who answered.
        result: Result<Box<Greeted>, LinkError>,
    },
    /// A peer said something.
    Received {
        /// Who.
        peer: Peer,
        /// On which connection.
        connection: u64,
        /// What.
        frame: Frame,
    },
    /// A connection ended.
    Ended {
        /// To whom.
        peer: Peer,
        /// Which.
        connection: u64,
        /// Why.
        reason: LinkError,
    },
}

/// Whom a dial is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// A peer that is known.
    Peer(Peer),
    /// Whoever answers.
    Seed(Address),
}

/// Seeds that are remembered as unreached. They are dialled again and again, so what is forgotten comes
/// back.
const SEEDS_KNOWN_MAX: usize = 256;

/// How long an agent that stops lets its last words leave, and then its links close.
const LEAVES_WITHIN: Duration = Duration::from_millis(100);

/// Bounds of the links.
#[derive(Debug, Clone)]
pub struct LinkLimits {
    /// Bytes queued for one peer.
    pub peer_queue_bytes_max: usize,
    /// Bytes queued for all peers. Beyond it a peer that has not read everything is disconnected.
    pub queue_bytes_max: usize,
    /// Links to peers at once. One more is refused.
    pub links_count_max: usize,
    /// Silence before a link is closed.
    pub idle_timeout: Duration,
    /// Time to connect, to be greeted, and to write one portion.
    pub connect_timeout: Duration,
    /// How long after the start a node without a fleet waits for its coordinator's before it adopts a peer's.
    pub fleet_wait: Duration,
    /// The fleets that it may adopt.
    pub fleet_pin: Pin,
}

/// All links of one agent.
pub struct Links {
    own: Peer,
    greeter: Arc<Greeter>,
    limits: LinkLimits,
    events: mpsc::Sender<LinkEvent>,
    links: BTreeMap<Peer, Link>,
    dials: BTreeMap<Target, Dial>,
    /// Seeds where nobody answered last, and why.
    unreached: BTreeMap<Address, String>,
    /// Connections and dials so far.
    count: u64,
    queued_bytes: Arc<AtomicUsize>,
    refusals: Arc<Refusals>,
    metrics: Arc<Metrics>,
    accepting: JoinHandle<()>,
}

/// A peer and its connections, none while it is dialled.
struct Link {
    queue: Arc<Queue>,
    kept: Arc<AtomicBool>,
    /// The oldest one, until the peer has greeted.
    protocol: u16,
    /// The newest is the last.
    connections: Vec<Standing>,
}

struct Standing {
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
    /// Accept on `listener` and be ready to dial. `hello` is what this node says first, without its
    /// proof.
    pub fn start(
        listener: TcpListener,
        hello: Hello,
        identity: Identity,
        credentials: Arc<Credentials>,
        limits: LinkLimits,
        events: mpsc::Sender<LinkEvent>,
        metrics: Arc<Metrics>,
    ) -> Links {
        let (own, within) = (hello.peer(), limits.connect_timeout);
        let (fleet, etcd_first_until) = (
            watch::Sender::new(hello.fleet),
            watch::Sender::new(Some(tokio::time::Instant::now() + limits.fleet_wait)),
        );
        let greeter = Arc::new(Greeter {
            hello,
            fleet,
            pin: limits.fleet_pin.clone(),
            lockouts: lockouts::Lockouts::default(),
            etcd_first_until,
            identity,
            credentials,
            within,
        });
        let refusals = Arc::new(Refusals::new(metrics.clone()));
        let accepting = accept::accept(listener, greeter.clone(), refusals.clone(), events.clone());
        Links {
            own,
            greeter,
            limits,
            events,
            links: BTreeMap::new(),
            dials: BTreeMap::new(),
            unreached: BTreeMap::new(),
            count: 0,
            queued_bytes: Arc::default(),
            refusals,
            metrics,
            accepting: tokio::spawn(accepting),
        }
    }

    /// Keep a link to a peer; it is dialled at `addr` unless one stands.
    pub fn connect(&mut self, peer: Peer, addr: &Address) {
        self.reach(peer, addr).kept.store(true, Ordering::Relaxed);
    }

    /// A link need not be kept any more: it ends once neither side has anything to say.
    pub fn release(&mut self, peer: &Peer) {
        if let Some(link) = self.links.get(peer) {
            link.kept.store(false, Ordering::Relaxed);
        }
    }

    /// Dial whoever is at `addr`.
    pub fn find(&mut self, addr: Address) {
        let target = Target::Seed(addr.clone());
        if !self.dials.contains_key(&target) {
            self.dial(target, addr);
        }
    }

    /// Why nobody was reached at a seed, the last time that it was dialled.
    pub fn unreached(&self, seed: &Address) -> Option<&str> {
        self.unreached.get(seed).map(String::as_str)
    }

    /// Queue a frame. A peer without a link is dialled at `at` for it, or never hears it.
    ///
    /// # Errors
    /// [`LinkError::Slow`] when the peer's queue is full; its link is then gone, and the caller
    /// owes the core a `Disconnected`.
    pub fn send(
        &mut self,
        peer: Peer,
        at: Option<&Address>,
        class: Class,
        frame: &Frame,
    ) -> Result<(), LinkError> {
        let link = match (self.links.get(&peer), at) {
            (Some(link), _) => link,
            (None, Some(addr)) => self.reach(peer, addr),
            (None, None) => return Ok(()),
        };
        let bytes = match frame.downgraded(link.protocol).as_ref().unwrap_or(frame).encode() {
            Ok(bytes) => bytes,
            Err(error) => {
                tracing::error!(%peer, %error, "cannot encode an outgoing frame; dropped");
                return Ok(());
            }
        };
        if let Err(full) = link.queue.push(class, bytes) {
            self.give_up(&peer);
            self.metrics.link_dropped();
            let (queued_bytes, bytes_max) = (full.queued_bytes, full.bytes_max);
            return Err(LinkError::Slow { queued_bytes, bytes_max });
        }
        Ok(())
    }

    /// Whether one connection to a peer stands, so that frames arrive in the order in which it sent them.
    pub fn is_one(&self, peer: &Peer) -> bool {
        self.links.get(peer).is_some_and(|link| link.connections.len() == 1)
    }

    /// What may be written to a peer from elsewhere than the loop, while its link stands.
    pub fn queue(&self, peer: &Peer) -> Option<LinkQueue> {
        let link = self.links.get(peer)?;
        Some(LinkQueue { queue: link.queue.clone(), protocol: link.protocol })
    }

    /// Bytes waiting for all peers.
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Ends every connection that was proved by what is no longer accepted. The core dials again
    /// whom it wants.
    pub fn recheck(&mut self) {
        let now = SystemTime::now();
        for standing in self.links.values_mut().flat_map(|link| &link.connections) {
            if !self.greeter.credentials.still_accepts(&standing.proof, now) {
                tracing::info!(from = ?standing.from, "{}", LinkError::Expired);
                standing.stop.notify_one();
            }
        }
    }

    /// Keep the books, and say what the core has to hear, in order.
    pub fn happened(&mut self, event: LinkEvent, told: &mut Vec<Input>) {
        match event {
            LinkEvent::Accepted(greeted) => self.stands(*greeted, told),
            LinkEvent::Dialled { target, attempt, result } => {
                if self.dials.get(&target).is_none_or(|dial| dial.attempt != attempt) {
                    return;
                }
                self.dials.remove(&target);
                self.dialled(target, result, told);
            }
            LinkEvent::Received { peer, connection, frame } => {
                let Some(link) = self.links.get(&peer) else { return };
                if link.connections.len() > 1 {
                    link.settle(connection, self.own < peer);
                }
                match frame.body {
                    Body::Hello(hello)
                        if hello.fleet.is_some() && self.greeter.waits_for_etcd() =>
                    {
                        self.give_up(&peer);
                        told.push(Input::Disconnected { peer });
                    }
                    Body::Hello(hello) => drop(self.meet(peer, hello.fleet, told)),
                    _ => told.push(Input::Received { from: peer, frame }),
                }
            }
            LinkEvent::Ended { peer, connection, reason } => {
                let Some(link) = self.links.get_mut(&peer) else { return };
                let place = link.connections.iter().position(|standing| standing.id == connection);
                let Some(ended) = place.map(|place| link.connections.remove(place)) else { return };
                match ended.from {
                    Some(from) => self.refusals.note(from.ip(), &reason),
                    None => tracing::debug!(%peer, %reason, "peer link closed"),
                }
                match link.connections.last() {
                    Some(other) => link.queue.hand_to(other.id),
                    None => {
                        self.links.remove(&peer);
                        told.push(Input::Disconnected { peer });
                    }
                }
            }
        }
    }

    fn dialled(
        &mut self,
        target: Target,
        result: Result<Box<Greeted>, LinkError>,
        told: &mut Vec<Input>,
    ) {
        let answered = match result {
            Ok(greeted) => {
                let peer = greeted.peer;
                if let Target::Seed(addr) = &target {
                    self.unreached.remove(addr);
                }
                self.stands(*greeted, told);
                Some(peer)
            }
            Err(reason) => {
                let hint = reason.hint().unwrap_or_default();
                match (&target, reason.fault()) {
                    // Whoever set the seed wants to know; the core asks again and again.
                    (Target::Seed(addr), _) => {
                        self.refusals.note_foreign(addr, &reason);
                        if self.unreached.len() >= SEEDS_KNOWN_MAX {
                            self.unreached.clear();
                        }
                        let reason = match hint {
                            "" => reason.to_string(),
                            hint => format!("{reason}; {hint}"),
                        };
                        let known = self.unreached.insert(addr.clone(), reason.clone());
                        if known.as_ref() != Some(&reason) {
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
                told.extend(answered.map(|peer| Input::Found { seed, peer }));
            }
            Target::Peer(peer) => {
                // It may have dialled us meanwhile.
                if self.links.get(&peer).is_some_and(|link| link.connections.is_empty()) {
                    self.links.remove(&peer);
                    told.push(Input::Disconnected { peer });
                }
            }
        }
    }

    /// A connection stands, and its other end is known.
    fn stands(&mut self, greeted: Greeted, told: &mut Vec<Input>) {
        let Greeted { peer, addr, protocol, fleet, announced, stream } = greeted;
        if peer == self.own || !self.meet(peer, fleet, told) {
            return;
        }
        let from = stream.tcp().peer_addr().ok();
        if !self.links.contains_key(&peer) && self.links.len() >= self.limits.links_count_max {
            if let Some(from) = from {
                let max = self.limits.links_count_max;
                self.refusals.note(from.ip(), &LinkError::TooMany { max });
            }
            return;
        }
        self.count += 1;
        let id = self.count;
        let link = self.link(peer);
        link.protocol = protocol;
        let (stop, proof) = (Arc::new(Notify::new()), stream.proof().clone());
        let (queue, kept) = (link.queue.clone(), link.kept.clone());
        let first = link.connections.is_empty();
        let connection = connection::Connection {
            id,
            peer,
            queue: queue.clone(),
            kept,
            stop: stop.clone(),
            limits: self.limits.clone(),
            events: self.events.clone(),
        };
        let task = tokio::spawn(connection.run(stream));
        let link = self.link(peer);
        link.connections.push(Standing { id, from, proof, stop, task });
        // More than two are made by nobody who plays by the rules, or by a network that broke twice.
        if link.connections.len() > 2 {
            link.connections.remove(0).stop.notify_one();
        }
        queue.hand_to(id);
        if first {
            told.push(Input::Connected { peer, addr });
        }
        if announced != self.fleet() {
            self.announce(peer, told);
        }
    }

    fn reach(&mut self, peer: Peer, addr: &Address) -> &Link {
        let target = Target::Peer(peer);
        if !self.links.contains_key(&peer) && !self.dials.contains_key(&target) {
            self.dial(target, addr.clone());
        }
        self.link(peer)
    }

    fn link(&mut self, peer: Peer) -> &mut Link {
        let (limits, total, metrics) = (&self.limits, &self.queued_bytes, &self.metrics);
        self.links.entry(peer).or_insert_with(|| {
            let (one, all) = (limits.peer_queue_bytes_max, limits.queue_bytes_max);
            Link {
                queue: Arc::new(Queue::new(one, total.clone(), all, metrics.clone())),
                kept: Arc::default(),
                protocol: PROTOCOL_MIN,
                connections: Vec::new(),
            }
        })
    }

    fn dial(&mut self, target: Target, addr: Address) {
        self.count += 1;
        let attempt = self.count;
        let (greeter, events, own) = (self.greeter.clone(), self.events.clone(), self.own.node);
        let dialling = target.clone();
        let task = tokio::spawn(async move {
            let result = match &target {
                Target::Peer(peer) => dial::dial(&greeter, &addr, |node| *node == peer.node).await,
                // One name may stand for the whole fleet, this node included.
                Target::Seed(_) => dial::dial(&greeter, &addr, |node| *node != own).await,
            };
            let result = result.map(Box::new);
            // The loop is gone only when the agent stops: then nobody needs to know.
            let _ = events.send(LinkEvent::Dialled { target, attempt, result }).await;
        });
        self.dials.insert(dialling, Dial { attempt, task });
    }

    /// Drops a link at once. No `Disconnected` follows: the caller knows.
    fn give_up(&mut self, peer: &Peer) {
        if let Some(dial) = self.dials.remove(&Target::Peer(*peer)) {
            dial.task.abort();
        }
        if let Some(link) = self.links.remove(peer) {
            link.connections.iter().for_each(|standing| standing.task.abort());
        }
    }
}

impl Link {
    /// Something was heard on one of two connections. `smaller`: whether this node is the smaller.
    fn settle(&self, heard: u64, smaller: bool) {
        if !smaller {
            self.queue.hand_to(heard);
        } else if self.connections.last().is_some_and(|newest| newest.id == heard)
            && let Some(older) = self.connections.first()
        {
            older.stop.notify_one();
        }
    }
}

/// The writing end of one link, for tasks that read the disk on behalf of a peer.
pub struct LinkQueue {
    queue: Arc<Queue>,
    protocol: u16,
}

impl LinkQueue {
    /// Queue frames in order, up to the first that does not fit: what is dropped is asked for
    /// again. Content is compressed for a peer that can read that, so call it on a thread that may block.
    pub fn offer(&self, class: Class, frames: &[Frame]) {
        for frame in frames {
            let compresses = self.protocol >= 4 && matches!(frame.body, Body::BlobChunk { .. });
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
    /// Lets what waits for the peers leave, for a moment, and closes every link.
    pub async fn finish(mut self) {
        let taken = async {
            while self.queued_bytes() > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        // A peer that does not read, or is still dialled, hears nothing.
        let _ = tokio::time::timeout(LEAVES_WITHIN, taken).await;
        let standing = self.links.values_mut().flat_map(|link| link.connections.drain(..));
        let ending = standing.map(|standing| {
            standing.stop.notify_one();
            standing.task
        });
        let ending: Vec<_> = ending.collect();
        let late: Vec<_> = ending.iter().map(JoinHandle::abort_handle).collect();
        let _ = tokio::time::timeout(LEAVES_WITHIN, futures::future::join_all(ending)).await;
        late.iter().for_each(tokio::task::AbortHandle::abort);
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.accepting.abort();
        self.dials.values().for_each(|dial| dial.task.abort());
        for standing in self.links.values().flat_map(|link| &link.connections) {
            standing.task.abort();
        }
    }
}

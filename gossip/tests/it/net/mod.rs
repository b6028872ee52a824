//! A simulated cluster on virtual time, with message delay, message loss and fsync latency.

mod disk;
mod keys;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use cairn_gossip::{
    Address, Alarm, BlobRef, Body, BundleHead, BundleRef, ChannelRecord, Config, Directive, Dot,
    Dropped, DuplicateIdentity, Event, Frame, Input, Level, NodeId, Output, Peer, Publish,
    PublishError, Published, Replica, Signature, SignedDirective, Time, Token, VersionVector,
    Write, chunk_response, frame, id,
};
use cairn_merkle::Digest;

pub(crate) use disk::Disk;
pub(crate) use keys::{Keys, notice, sign};

/// The digest whose request measures a path.
const PING: Digest = Digest([0; 32]);

enum SimEvent {
    Input(Box<Input>),
    /// Applies the writes to the disk, and then notifies the replica.
    Synced(u64, Vec<Write>),
    /// A dial fails, unless the peer has connected meanwhile.
    TimedOut(Peer),
}

pub(crate) struct Node {
    pub(crate) replica: Replica,
    pub(crate) disk: Disk,
    pub(crate) delivered: Vec<Dot>,
    pub(crate) visible: Vec<Dot>,
    pub(crate) published: BTreeMap<u64, Result<Published, PublishError>>,
    pub(crate) stored: BTreeSet<Digest>,
    pub(crate) rejected: Vec<(Digest, String)>,
    pub(crate) alarms: Vec<Alarm>,
    pub(crate) refused: Vec<String>,
    pub(crate) duplicate: Option<DuplicateIdentity>,
    pub(crate) gaps: Vec<Dropped>,
    /// The distinct deadlines of timers: each is a wake-up.
    pub(crate) deadlines: BTreeSet<Time>,
    pub(crate) chunk_requests: u64,
    pub(crate) served_bytes: usize,
    /// Time at which the uplink becomes idle.
    uplink_free: Time,
    process_id: u64,
}

pub(crate) struct Net {
    pub(crate) nodes: BTreeMap<u8, Node>,
    pub(crate) now: Time,
    queue: BTreeMap<(Time, u64), (u8, u64, SimEvent)>,
    order: u64,
    pub(crate) blocked: BTreeSet<(u8, u8)>,
    /// Extra delay of timers and of received frames, in microseconds.
    pub(crate) lag: (u64, u64),
    /// A node that processes nothing, but keeps its connections open.
    pub(crate) hung: Option<u8>,
    /// A node whose writes never complete, and one that drops events as the agent does on a full disk.
    pub(crate) hung_disk: Option<u8>,
    pub(crate) full_disk: Option<u8>,
    pub(crate) links: BTreeSet<(u8, u8)>,
    /// The links that lose every frame until they are dialed again, and the number of such dials.
    pub(crate) forgotten: BTreeSet<(u8, u8)>,
    pub(crate) redials: u64,
    /// Drops one in this many frames; 0 disables loss.
    pub(crate) lose_one_in: u64,
    rng: u64,
    pub(crate) frames: u64,
    /// Frames and bytes sent, by frame kind.
    pub(crate) sent: BTreeMap<&'static str, (u64, u64)>,
    pub(crate) configure: fn(&mut Config),
    pub(crate) corrupt: Option<u8>,
    /// Uplink transmission time per kilobyte of content.
    pub(crate) micros_per_kilobyte: u64,
    pub(crate) trace: Vec<u64>,
    /// Whether one node can open a connection to another. Other dials time out.
    pub(crate) is_dialable: fn(u8, u8) -> bool,
    /// The additional one-way delay between two nodes, in microseconds.
    pub(crate) distance: fn(u8, u8) -> u64,
    /// The bytes of content that have traveled such a distance.
    pub(crate) distant_bytes: usize,
}

pub(crate) fn addr(n: u8) -> Address {
    SocketAddr::from(([10, 0, 0, n], 7000)).into()
}

/// Returns a node's key. Node 100 + n is a clone of node n.
fn key(n: u8) -> [u8; 32] {
    [n % 100; 32]
}

pub(crate) fn node(n: u8) -> NodeId {
    NodeId::of_key(&key(n))
}

/// Returns a peer that is not part of the simulated cluster.
pub(crate) fn fake_peer(n: u8) -> Peer {
    Peer { node: node(n), boot: 1 }
}

fn node_index(addr: &Address) -> u8 {
    let (host, _) = addr.parts();
    host.rsplit('.').next().unwrap().parse().unwrap()
}

impl Net {
    pub(crate) fn new(count: u8, configure: fn(&mut Config)) -> Net {
        let mut net = Net {
            nodes: BTreeMap::new(),
            now: Time::ZERO,
            queue: BTreeMap::new(),
            order: 0,
            blocked: BTreeSet::new(),
            links: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            redials: 0,
            lose_one_in: 0,
            lag: (0, 0),
            hung: None,
            hung_disk: None,
            full_disk: None,
            rng: 88_172_645_463_325_252,
            frames: 0,
            sent: BTreeMap::new(),
            configure,
            corrupt: None,
            micros_per_kilobyte: 0,
            trace: Vec::new(),
            is_dialable: |_, _| true,
            distance: |_, _| 0,
            distant_bytes: 0,
        };
        (1..=count).for_each(|n| net.boot(n, Disk::default()));
        net
    }

    pub(crate) fn boot(&mut self, n: u8, disk: Disk) {
        self.boot_with(n, disk, false);
    }

    /// Starts a node that reads its event log until [`Net::finish_loading`].
    pub(crate) fn boot_loading(&mut self, n: u8, disk: Disk) {
        self.boot_with(n, disk, true);
    }

    pub(crate) fn finish_loading(&mut self, n: u8, stored: &Disk) {
        let read = self.replica(n, stored, self.peer(n));
        (1..=u8::MAX).for_each(|other| self.disconnect(n, other));
        self.run(5);
        self.nodes.get_mut(&n).unwrap().replica.adopt_log(read);
        self.input(n, Input::Start);
    }

    fn replica(&self, n: u8, disk: &Disk, own: Peer) -> Replica {
        let mut config = Config::new(addr(n));
        config.seeds = vec![addr(1), addr(2)];
        config.publish.epoch_wait = Duration::ZERO;
        (self.configure)(&mut config);
        let (keys, seed) = (Keys(key(n)), u64::from(n) * 1_000 + u64::from(disk.starts));
        let recovered = disk.recovered(own);
        Replica::new(config, Box::new(keys.clone()), Box::new(keys), recovered, seed, &mut |_| ())
    }

    fn boot_with(&mut self, n: u8, mut disk: Disk, is_loading: bool) {
        disk.starts += 1;
        let boot = id::boot(disk.starts, u32::try_from(self.order).unwrap());
        let own = Peer { node: node(n), boot };
        let process_id = self.order;
        let mut replica = self.replica(n, &disk, own);
        if is_loading {
            replica.await_log();
        }
        let node = Node {
            replica,
            disk,
            delivered: Vec::new(),
            visible: Vec::new(),
            published: BTreeMap::new(),
            stored: BTreeSet::new(),
            rejected: Vec::new(),
            alarms: Vec::new(),
            refused: Vec::new(),
            duplicate: None,
            gaps: Vec::new(),
            deadlines: BTreeSet::new(),
            chunk_requests: 0,
            served_bytes: 0,
            uplink_free: Time::ZERO,
            process_id,
        };
        self.nodes.insert(n, node);
        self.order += 1;
        self.input(n, Input::Start);
    }

    /// Makes a new consumer's first request at a node that has no join point.
    pub(crate) fn wait_as_consumer(&mut self, n: u8) -> cairn_gossip::FirstRequest {
        let vector = self.nodes[&n].replica.fleet_vector().into();
        self.input(n, Input::ConsumerWaits);
        cairn_gossip::FirstRequest { at: self.now, vector }
    }

    pub(crate) fn peer(&self, n: u8) -> Peer {
        self.nodes[&n].replica.own()
    }

    fn index_of(&self, peer: Peer) -> Option<u8> {
        let found = self.nodes.iter().find(|(_, node)| node.replica.own() == peer);
        found.map(|(n, _)| *n)
    }

    /// Closes the connection between two nodes and notifies them.
    fn disconnect(&mut self, a: u8, b: u8) {
        if !self.links.remove(&(a.min(b), a.max(b))) {
            return;
        }
        for (n, other) in [(a, b), (b, a)] {
            if self.nodes.contains_key(&n) && self.nodes.contains_key(&other) {
                let input = Input::Disconnected { peer: self.peer(other) };
                self.schedule(n, 1_000, SimEvent::Input(Box::new(input)));
            }
        }
    }

    /// Stops a node and returns its disk. Unsynced writes are lost.
    pub(crate) fn crash(&mut self, n: u8) -> Disk {
        (1..=u8::MAX).for_each(|other| self.disconnect(n, other));
        let node = self.nodes.remove(&n).unwrap();
        node.disk
    }

    pub(crate) fn partition(&mut self, a: &[u8], b: &[u8]) {
        for (x, y) in a.iter().flat_map(|x| b.iter().map(|y| (*x, *y))) {
            self.blocked.extend([(x, y), (y, x)]);
            self.disconnect(x, y);
        }
    }

    fn random(&mut self, below: u64) -> u64 {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        self.rng % below
    }

    fn schedule(&mut self, n: u8, micros: u64, event: SimEvent) {
        let Some(node) = self.nodes.get(&n) else { return };
        let at = self.now.plus(Duration::from_micros(micros));
        self.order += 1;
        self.queue.insert((at, self.order), (n, node.process_id, event));
    }

    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now.plus(Duration::from_millis(millis));
        while let Some(entry) = self.queue.first_entry() {
            let at = entry.key().0;
            if at > end {
                break;
            }
            let (n, process_id, event) = entry.remove();
            self.now = at;
            if self.hung == Some(n)
                || self.nodes.get(&n).is_none_or(|node| node.process_id != process_id)
            {
                continue;
            }
            match event {
                SimEvent::Input(input) => self.input(n, *input),
                SimEvent::TimedOut(peer) => {
                    if self.index_of(peer).is_none_or(|to| !self.has_path(n, to)) {
                        self.input(n, Input::Disconnected { peer });
                    }
                }
                SimEvent::Synced(..) if self.hung_disk == Some(n) => {}
                SimEvent::Synced(ticket, writes) => {
                    let disk = &mut self.nodes.get_mut(&n).unwrap().disk;
                    disk.commits_count += 1;
                    writes.into_iter().for_each(|write| disk.apply(write));
                    self.input(n, Input::Persisted { ticket });
                }
            }
        }
        self.now = end;
    }

    /// Runs until `done` and returns the elapsed milliseconds. Panics after `millis`.
    pub(crate) fn until(
        &mut self,
        millis: u64,
        condition: &str,
        done: impl Fn(&Net) -> bool,
    ) -> u64 {
        for elapsed in 0..millis {
            if done(self) {
                return elapsed;
            }
            self.run(1);
        }
        panic!("not within {millis} ms: {condition}");
    }

    pub(crate) fn input(&mut self, n: u8, input: Input) {
        let has_events = matches!(&input, Input::Received { frame, .. } if matches!(frame.body, Body::Events { .. }));
        let input =
            if has_events && self.full_disk == Some(n) { Input::EventsDropped } else { input };
        let mut out = Vec::new();
        let now = self.now;
        self.nodes.get_mut(&n).unwrap().replica.handle(input, now, &mut out);
        for output in out {
            self.output(n, output);
        }
    }

    /// Returns the time for which content is queued on a node's uplink.
    pub(crate) fn uplink_backlog(&self, n: u8) -> Duration {
        self.nodes[&n].uplink_free.since(self.now)
    }

    fn output(&mut self, n: u8, output: Output) {
        match output {
            Output::Send { to, at, frame, .. } => {
                let dialled = at.map(|at| node_index(&at));
                match self.index_of(to).or(dialled) {
                    Some(index) if self.has_path(n, index) => self.send(n, index, frame),
                    Some(index) if dialled.is_some() => self.connect(n, index, Some(to)),
                    _ => {}
                }
            }
            Output::SendEvents { to, batches } => {
                let disk = &self.nodes[&n].disk;
                let batch = |position: &u64| {
                    disk.log[usize::try_from(position - disk.log_first).unwrap()].clone()
                };
                let batches: Vec<_> = batches.iter().map(batch).collect();
                let Some(to) = self.index_of(to) else { return };
                for frame in frame::pack_events(batches, true, true, None) {
                    self.send(n, to, frame);
                }
            }
            Output::SendBlob { to, digest, offset, length, trace } => {
                let disk = &self.nodes[&n].disk;
                let content = disk.envelopes.get(&digest).or(disk.blobs.get(&digest)).cloned();
                let mut content = content.expect("a stored blob is on disk");
                if self.corrupt == Some(n) {
                    let mut damaged = content.to_vec();
                    damaged.iter_mut().for_each(|byte| *byte ^= 1);
                    content = Bytes::from(damaged);
                }
                let body = chunk_response(digest, &content, offset, length);
                let body = body.unwrap_or(Body::BlobNotFound { digest });
                if let Some(to) = self.index_of(to) {
                    self.send(n, to, Frame { trace, body });
                }
            }
            Output::Connect { peer, addr } => self.connect(n, node_index(&addr), Some(peer)),
            Output::Redial { addr, .. } => self.redial(n, node_index(&addr)),
            Output::DialSeed { addr } => {
                let found = node_index(&addr);
                self.connect(n, found, None);
                if self.nodes.contains_key(&found)
                    && !self.blocked.contains(&(n, found))
                    && (self.is_dialable)(n, found)
                {
                    let input = Input::SeedResolved { seed: addr, peer: self.peer(found) };
                    self.schedule(n, 1_001, SimEvent::Input(Box::new(input)));
                }
            }
            Output::Disconnect { .. } => {}
            Output::Arm { token, at } => self.arm(n, token, at),
            Output::Persist { ticket, writes } => {
                let delay = 1_000 + self.random(1_000);
                // Writes are applied in submission order.
                self.schedule(n, delay.max(1), SimEvent::Synced(ticket, Vec::new()));
                let last = self.order;
                let at = self.now.plus(Duration::from_micros(delay));
                let queued = self.queue.iter().filter(|(_, (target, _, _))| *target == n);
                let after = queued
                    .filter(|(key, (_, _, h))| key.1 != last && matches!(h, SimEvent::Synced(..)))
                    .map(|(key, _)| key.0)
                    .max();
                let entry = self.queue.remove(&(at, last)).unwrap();
                let at = after.map_or(at, |after| after.max(at));
                let event = SimEvent::Synced(ticket, writes);
                self.queue.insert((at, last), (entry.0, entry.1, event));
            }
            Output::Delivered { position, batch, suppressed, .. } => {
                let node = self.nodes.get_mut(&n).unwrap();
                let _ = position;
                for (index, suppressed) in suppressed.iter().enumerate() {
                    node.delivered.push(batch.dot(index));
                    if !suppressed {
                        node.visible.push(batch.dot(index));
                    }
                }
            }
            Output::Published { request, result } => {
                self.nodes.get_mut(&n).unwrap().published.insert(request, result);
            }
            Output::ChannelChanged { .. } => {}
            Output::ProposalRefused { error, .. } => {
                self.nodes.get_mut(&n).unwrap().refused.push(error.to_string());
            }
            Output::OpenEnvelope { digest, bytes } => {
                let result = if bundle_digest(&bytes) == digest {
                    postcard::from_bytes::<Vec<BlobRef>>(&bytes).map_err(|e| e.to_string())
                } else {
                    Err("wrong envelope".to_owned())
                };
                let opened = Input::EnvelopeOpened { digest, result };
                self.schedule(n, 100, SimEvent::Input(Box::new(opened)));
            }
            Output::BundleStored { digest, .. } => {
                self.nodes.get_mut(&n).unwrap().stored.insert(digest);
            }
            Output::BundleRejected { digest, reason } => {
                self.nodes.get_mut(&n).unwrap().rejected.push((digest, reason));
            }
            Output::NewKeyNeeded(duplicate) => {
                self.nodes.get_mut(&n).unwrap().duplicate = Some(duplicate);
            }
            Output::Gap { streams, .. } => self.nodes.get_mut(&n).unwrap().gaps.extend(streams),
            Output::NoticeApplied(_)
            | Output::NoticeRevoked(_)
            | Output::Truncated { .. }
            | Output::DeadLettered { .. } => {}
            Output::NoticeRefused { fault, .. } => {
                self.nodes.get_mut(&n).unwrap().refused.push(fault.to_string());
            }
            Output::Repair(_) => {}
            Output::Alarm(alarm) => self.nodes.get_mut(&n).unwrap().alarms.push(alarm),
        }
    }

    fn arm(&mut self, n: u8, token: Token, at: Time) {
        self.nodes.get_mut(&n).unwrap().deadlines.insert(at);
        let micros = u64::try_from(at.since(self.now).as_micros()).unwrap() + 1 + self.lag.0;
        self.schedule(n, micros, SimEvent::Input(Box::new(Input::Timer(token))));
    }

    fn has_path(&self, n: u8, to: u8) -> bool {
        (self.is_dialable)(n, to) || self.links.contains(&(n.min(to), n.max(to)))
    }

    /// Dials a node. The `expected` peer may have stopped or changed its address.
    fn connect(&mut self, n: u8, to: u8, expected: Option<Peer>) {
        if self.forgotten.contains(&(n.min(to), n.max(to))) {
            return;
        }
        if !self.has_path(n, to) {
            return expected
                .into_iter()
                .for_each(|peer| self.schedule(n, 3_000_000, SimEvent::TimedOut(peer)));
        }
        let reachable = self.nodes.contains_key(&to) && !self.blocked.contains(&(n, to)) && n != to;
        if reachable && self.links.insert((n.min(to), n.max(to))) {
            for (n, other) in [(n, to), (to, n)] {
                let input = Input::Connected { peer: self.peer(other), addr: addr(other) };
                self.schedule(n, 1_000, SimEvent::Input(Box::new(input)));
            }
        }
        let found = reachable.then(|| self.peer(to));
        if let Some(peer) = expected.filter(|expected| found != Some(*expected)) {
            self.schedule(n, 1_000, SimEvent::Input(Box::new(Input::Disconnected { peer })));
        }
    }

    fn redial(&mut self, n: u8, to: u8) {
        self.redials += 1;
        if (self.is_dialable)(n, to)
            && !self.blocked.contains(&(n, to))
            && self.forgotten.remove(&(n.min(to), n.max(to)))
        {
            for (n, other) in [(n, to), (to, n)] {
                let input = Input::Reconnected { peer: self.peer(other) };
                self.schedule(n, 1, SimEvent::Input(Box::new(input)));
            }
        }
    }

    fn send(&mut self, n: u8, to: u8, frame: Frame) {
        self.frames += 1;
        let mut queued = 0;
        if let Body::BlobChunk { bytes, .. } = &frame.body {
            let node = self.nodes.get_mut(&n).unwrap();
            let transmit_time =
                Duration::from_micros(bytes.len() as u64 * self.micros_per_kilobyte / 1_000);
            node.served_bytes += bytes.len();
            self.distant_bytes += if (self.distance)(n, to) > 0 { bytes.len() } else { 0 };
            node.uplink_free = node.uplink_free.max(self.now).plus(transmit_time);
            queued = u64::try_from(node.uplink_free.since(self.now).as_micros()).unwrap();
        }
        // The answer to a path's ping queues like content.
        if matches!(frame.body, Body::BlobNotFound { digest } if digest == PING) {
            queued = u64::try_from(self.uplink_backlog(n).as_micros()).unwrap();
        }
        if matches!(frame.body, Body::BlobRequest { digest, .. } if digest != PING) {
            self.nodes.get_mut(&n).unwrap().chunk_requests += 1;
        }
        // Encode and decode, to check that every frame fits and round-trips.
        let bytes = frame.encode().expect("frames fit");
        let sent = self.sent.entry(frame::KIND_NAMES[usize::from(bytes[4])]).or_default();
        (sent.0, sent.1) = (sent.0 + 1, sent.1 + bytes.len() as u64);
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        self.trace.push(bytes.iter().fold(0xcbf2_9ce4_8422_2325, fnv));
        let frame = Frame::decode(&mut bytes[4..].to_vec()).unwrap().unwrap();
        let lost =
            !self.has_path(n, to) || self.lose_one_in > 0 && self.random(self.lose_one_in) == 0;
        if lost
            || self.blocked.contains(&(n, to))
            || self.forgotten.contains(&(n.min(to), n.max(to)))
        {
            return;
        }
        if !self.links.contains(&(n.min(to), n.max(to))) {
            self.connect(n, to, None);
        }
        // As on a real link, nothing overtakes a notice or a delta, which have the highest priority, or a ping.
        let is_first = matches!(
            frame.body,
            Body::Notice(_) | Body::Delta { .. } | Body::BlobRequest { digest: PING, .. }
        );
        let jitter = self.random(if is_first { 1 } else { 500 });
        let delay = 1_000 + jitter + self.lag.1 + queued + (self.distance)(n, to);
        let received = Input::Received { from: self.peer(n), frame };
        self.schedule(to, delay, SimEvent::Input(Box::new(received)));
    }

    pub(crate) fn publish(&mut self, n: u8, request: u64, event: Event, level: Level) {
        let publish = Publish {
            has_fleet_key: false,
            request,
            event,
            context: None,
            level,
            timeout: Duration::from_secs(5),
            trace: None,
        };
        self.input(n, Input::Publish(publish));
    }

    pub(crate) fn vectors_agree(&self) -> bool {
        let mut vectors = self.nodes.values().map(|node| node.replica.vector());
        let first = vectors.next().cloned().unwrap_or_default();
        vectors.all(|vector| *vector == first)
    }

    pub(crate) fn roots_agree(&self) -> bool {
        let mut roots = self.nodes.values().map(|node| node.replica.root());
        let first = roots.next();
        roots.all(|root| Some(root) == first)
    }

    pub(crate) fn joined(&self) -> bool {
        self.nodes.values().all(|node| {
            node.replica.members().len() == self.nodes.len()
                && node.replica.view().iter().all(|(_, is_up)| *is_up)
                && !node.replica.view().is_empty()
        })
    }

    /// Asserts that every node delivered every event exactly once, in stream order.
    pub(crate) fn check_deliveries(&self, expected: usize) {
        self.nodes.keys().for_each(|n| self.check_deliveries_of(*n, expected));
    }

    pub(crate) fn check_deliveries_of(&self, n: u8, expected: usize) {
        let (node, mut seen) = (&self.nodes[&n], VersionVector::new());
        for dot in &node.delivered {
            assert_eq!(dot.seq, seen.get(&dot.stream) + 1, "node {n}: {dot} out of order");
            seen.advance(dot.stream, dot.seq);
        }
        assert_eq!(node.delivered.len(), expected, "node {n}");
    }
}

pub(crate) fn event(topic: &str) -> Event {
    let payload = Bytes::from_static(b"payload");
    Event {
        topic: topic.to_owned(),
        payload,
        key: None,
        idempotency: None,
        time_ms: 0,
        routing: Default::default(),
    }
}

pub(crate) fn bundle_digest(envelope: &[u8]) -> Digest {
    Digest::derive("cairn test bundle", &[envelope])
}

/// Generates a bundle from `seed`. Returns its head, blob references, envelope and blob contents.
pub(crate) fn bundle(seed: u8, sizes: &[usize]) -> (BundleHead, Vec<BlobRef>, Bytes, Vec<Bytes>) {
    let contents: Vec<Bytes> = (0_u8..)
        .zip(sizes)
        .map(|(i, size)| {
            let mix = |n: usize| seed ^ i ^ u8::try_from(n % 251).unwrap();
            Bytes::from((0..*size).map(mix).collect::<Vec<u8>>())
        })
        .collect();
    let (head, blobs, envelope) = seal(seed, &contents);
    (head, blobs, envelope, contents)
}

/// Returns the signed head, blob references and envelope for `contents`.
fn seal(seed: u8, contents: &[Bytes]) -> (BundleHead, Vec<BlobRef>, Bytes) {
    let blobs: Vec<BlobRef> = (contents.iter())
        .map(|content| BlobRef {
            digest: Digest::of(content),
            length_bytes: u32::try_from(content.len()).unwrap(),
        })
        .collect();
    let envelope = Bytes::from(postcard::to_vec(&blobs).unwrap());
    let mut head = BundleHead {
        bundle: BundleRef {
            digest: bundle_digest(&envelope),
            version: format!("1.0.{seed}"),
            envelope_bytes: u32::try_from(envelope.len()).unwrap(),
        },
        ruleset: "hunt".into(),
        published_ms: u64::from(seed),
        key: [9; 32],
        signature: Signature::default(),
    };
    head.signature = sign(&head.key, &head.signed_bytes());
    (head, blobs, envelope)
}

pub(crate) fn directive(
    base: Option<&ChannelRecord>,
    generation: u64,
    target: &BundleRef,
) -> ChannelRecord {
    directive_with(base, generation, target, |_| {})
}

pub(crate) fn directive_with(
    base: Option<&ChannelRecord>,
    generation: u64,
    target: &BundleRef,
    edit: impl FnOnce(&mut Directive),
) -> ChannelRecord {
    let previous = base.and_then(ChannelRecord::newest).map(SignedDirective::digest);
    let mut directive = Directive {
        format: cairn_gossip::directive::DIRECTIVE_FORMAT,
        channel: "hunt/prod".into(),
        generation,
        target: target.clone(),
        rollout: None,
        freeze: false,
        previous,
        break_glass: false,
        actor: "test".into(),
        writer: "test".into(),
        reason: "test".into(),
        time_ms: 0,
        prior: base.map_or(Vec::new(), |record| record.prior_versions(&target.digest)),
        quarantined: Vec::new(),
        plan: None,
        delegation: None,
        deleted: false,
        lineage: Default::default(),
        is_on_stall_optional: false,
    };
    edit(&mut directive);
    let body = directive.encode().unwrap();
    let key = [8; 32];
    let signature = sign(&key, &body);
    ChannelRecord::following(base, SignedDirective { body, key, signature })
}

impl Net {
    /// Publishes a bundle of many blobs, one of which differs in two bytes between versions.
    pub(crate) fn add_version(&mut self, n: u8, number: u8) -> BundleHead {
        let (_, _, _, mut contents) = bundle(0, &[&[7_000][..], &[200; 80]].concat());
        let mut changed = contents[0].to_vec();
        (changed[3_000], changed[3_001]) = (number, 255);
        contents[0] = Bytes::from(changed);
        self.add_contents(n, number, contents)
    }

    /// Publishes a bundle as the agent does, with its content in memory.
    pub(crate) fn add_contents(&mut self, n: u8, number: u8, contents: Vec<Bytes>) -> BundleHead {
        let (head, blobs, envelope) = seal(number, &contents);
        for content in &contents {
            let (digest, bytes) = (Digest::of(content), content.clone());
            self.input(n, Input::Content { digest, bytes });
        }
        let digest = head.bundle.digest;
        self.input(n, Input::Content { digest, bytes: envelope.clone() });
        self.announce(n, head, blobs, envelope, contents)
    }

    /// Puts a bundle on a node's disk and announces it.
    pub(crate) fn add_bundle(&mut self, n: u8, seed: u8, sizes: &[usize]) -> BundleHead {
        let (head, blobs, envelope, contents) = bundle(seed, sizes);
        self.announce(n, head, blobs, envelope, contents)
    }

    fn announce(
        &mut self,
        n: u8,
        head: BundleHead,
        blobs: Vec<BlobRef>,
        envelope: Bytes,
        contents: Vec<Bytes>,
    ) -> BundleHead {
        let disk = &mut self.nodes.get_mut(&n).unwrap().disk;
        disk.envelopes.insert(head.bundle.digest, envelope);
        for (blob, content) in blobs.iter().zip(contents) {
            disk.blobs.insert(blob.digest, content);
        }
        self.input(n, Input::BundleAdded { head: head.clone(), blobs, trace: None });
        head
    }
}

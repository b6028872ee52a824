//! Connection handling in the simulated shell: dialing, sending, receiving and failures.

use std::time::Duration;

use cairn_gossip::frame::pack_events;
use cairn_gossip::{Address, Body, Class, Frame, Input, Notice, Peer};

use super::bugs::Bug;
use super::network::{Connection, End, OUTBOX_BYTES_MAX, Packet, State, WINDOW_BYTES};
use super::node::{address, index_of};
use super::regions;
use super::tap::Tapped;
use super::trace::hash_bytes;
use super::world::{SimEvent, World};

/// One in this many frames is round-tripped through the codec.
const DECODED_EVERY: u64 = 32;

/// Delay before an endpoint detects that its connection was reset or closed.
pub(super) const RESET_DELAY: (Duration, Duration) =
    (Duration::from_micros(10), Duration::from_millis(30));

/// A dial fails if the other process does not answer for this long.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// Idle time after which a connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Fixed CPU time to receive a frame: decryption, decoding and deduplication.
const RECEIVE_COST: Duration = Duration::from_micros(15);
const BYTES_PER_MICRO: u64 = 1_000;

/// Batch read limit under [`Bug::UnreadCountsAsSent`]: the agent's 512, scaled down for a small fleet.
const READS_MAX: usize = 2;

/// An unprocessed input in a node's inbox.
#[derive(Debug)]
pub(crate) struct Inbound {
    input: Input,
    bytes: usize,
    /// The connection and the sending side.
    from: Option<(usize, usize)>,
}

impl World {
    /// Draws the one-way latency between two machines.
    fn latency(&mut self, from: usize, to: usize) -> Duration {
        if self.has(Bug::UnseededRng) {
            use std::hash::{BuildHasher as _, RandomState};
            return Duration::from_micros(RandomState::new().hash_one(from) % 10_000);
        }
        match self.faults.regions {
            true => regions::latency(from, to, &mut self.rng),
            false => self.rng.duration(self.faults.latency),
        }
    }

    /// Dials a peer unless it is already connected or being dialed.
    pub(super) fn ensure_link(&mut self, from: usize, peer: Peer, addr: &Address) {
        let link = self.nodes[from].links.entry(peer).or_default();
        if link.state == State::Idle {
            link.state = State::Dialling;
            self.dial(from, addr, Some(peer));
        }
    }

    /// Dials an address. The node that accepts becomes a peer, even if it is not the expected one.
    pub(super) fn dial(&mut self, node: usize, addr: &Address, expected: Option<Peer>) {
        let (to, boot) = (index_of(addr).min(self.nodes.len() - 1), self.nodes[node].boot);
        let latency = self.latency(node, to);
        // A dial to a dial-out host or across a partition fails only after a timeout.
        let delay = if !self.network.is_dialable(node, to) {
            HANDSHAKE_TIMEOUT
        } else if self.network.is_separated(node, to) {
            self.rng.around(Duration::from_millis(1_500))
        } else {
            latency * 3
        };
        self.after(delay, SimEvent::Dialled { node, boot, to, expected });
    }

    pub(super) fn complete_dial(
        &mut self,
        node: usize,
        boot: u32,
        to: usize,
        expected: Option<Peer>,
    ) {
        if !self.nodes[node].is_running(boot) {
            return;
        }
        self.trace.fold(self.now, 8, node as u64, to as u64);
        let accepts = self.nodes[to].is_up()
            && self.nodes[to].paused_until.since(self.now) < HANDSHAKE_TIMEOUT
            && !self.network.is_separated(node, to)
            && self.network.is_dialable(node, to)
            && self.handshake(node, to);
        if accepts && node != to {
            self.establish(node, to);
        }
        let Some(peer) = expected else {
            if accepts {
                let (seed, peer) = (address(to), self.nodes[to].own);
                self.notify(node, Input::SeedResolved { seed, peer });
            }
            return;
        };
        // The peer may have dialed this node in the meantime.
        let link = self.nodes[node].links.get_mut(&peer);
        if let Some(link) = link.filter(|link| link.state == State::Dialling) {
            link.reset();
            self.notify(node, Input::Disconnected { peer });
        }
    }

    /// Establishes a connection, which both ends use from now on. Frames in flight on an older connection
    /// still arrive.
    fn establish(&mut self, dialler: usize, other: usize) {
        let end = |node: usize| {
            let process = &self.nodes[node];
            End { node, boot: process.boot, peer: process.own }
        };
        let ends = [end(dialler), end(other)];
        let number = self.network.connections.len();
        let corrupts = self.rng.percent(20);
        self.network.connections.push(Connection::new(ends, corrupts));
        self.after(IDLE_TIMEOUT, SimEvent::IdleCheck { connection: number });
        let repeat = !self.faults_ended && self.rng.percent(self.faults.repeat_percent);
        for (side, (own, other)) in [(ends[0], ends[1]), (ends[1], ends[0])].into_iter().enumerate()
        {
            let peer = other.peer;
            let link = self.nodes[own.node].links.entry(peer).or_default();
            let is_new = !matches!(link.state, State::Up(_));
            link.state = State::Up(number);
            let recent = link.take_recent(self.now);
            if repeat {
                self.counts.repeated += recent.len() as u64;
                recent.into_iter().for_each(|packet| self.transmit(number, side, packet));
            }
            self.write(own.node, peer);
            if is_new {
                let addr = address(other.node);
                self.nodes[own.node].disk.had_peers |= !self.is_ephemeral(own.node);
                self.notify(own.node, Input::Connected { peer, addr });
            } else {
                self.notify(own.node, Input::Reconnected { peer });
            }
        }
    }

    /// Sends a frame. Without a connection, dials `at` if it is set, and otherwise drops the frame.
    pub(super) fn send(
        &mut self,
        from: usize,
        to: Peer,
        at: Option<&Address>,
        class: Class,
        frame: Frame,
    ) {
        if let Some(addr) = at {
            self.ensure_link(from, to, addr);
        }
        let has_limit = !self.has(Bug::QueueWithoutLimit);
        let now = self.now;
        let node = &mut self.nodes[from];
        let link = node.links.get_mut(&to).filter(|link| link.state != State::Idle);
        let Some(link) = link else {
            return;
        };
        let packet = match frame.encode() {
            Ok(bytes) => Packet { frame, kind: bytes[4], bytes: bytes.len() },
            Err(error) => {
                return self.violate("I16", format!("node {from} cannot encode a frame: {error}"));
            }
        };
        if matches!(
            packet.frame.body,
            Body::Events { .. } | Body::Channel(_) | Body::Broadcast { .. } | Body::Notice(_)
        ) {
            link.record_sent(&packet, now);
        }
        let bytes_max = if has_limit { OUTBOX_BYTES_MAX } else { usize::MAX };
        let size = packet.bytes;
        let fits = link.outbox.push(class, packet, size, bytes_max);
        node.outbox_peak = node.outbox_peak.max(link.outbox.bytes());
        if fits {
            return self.write(from, to);
        }
        // Disconnect the slow reader. It catches up after reconnecting.
        if let State::Up(number) = link.state
            && self.network.connections[number].lost != [true; 2]
        {
            self.counts.slow += 1;
            self.disconnect(number, [true; 2], RESET_DELAY);
        }
    }

    /// Transmits a peer's queued frames until the send window is full.
    fn write(&mut self, from: usize, to: Peer) {
        loop {
            let Some(link) = self.nodes[from].links.get_mut(&to) else { return };
            let State::Up(number) = link.state else { return };
            let connection = &self.network.connections[number];
            let side = connection.side_of(from);
            if connection.unread[side] >= WINDOW_BYTES {
                return;
            }
            let Some(packet) = link.outbox.pop(usize::MAX) else { return };
            self.transmit(number, side, packet);
        }
    }

    fn transmit(&mut self, number: usize, side: usize, packet: Packet) {
        let ends = self.network.connections[number].ends;
        let (from, to) = (ends[side].node, ends[1 - side].node);
        let latency = self.latency(from, to);
        let node = &mut self.nodes[from];
        let wire_time = Duration::from_nanos(packet.bytes as u64 * self.faults.byte_nanos);
        let sent = self.now.max(node.busy_until).max(node.sent_until).plus(wire_time);
        node.sent_until = sent;
        let at = self.network.transmit((number, side), &packet, sent, latency);
        let packet = Box::new(packet);
        self.queue.add(at, SimEvent::Arrived { connection: number, side, packet });
    }

    pub(super) fn receive_packet(&mut self, number: usize, side: usize, packet: Packet) {
        let Connection { ends, lost, corrupts, .. } = &self.network.connections[number];
        let (from, to, is_bad) = (ends[side], ends[1 - side], *corrupts);
        if lost[side] || !self.nodes[to.node].is_running(to.boot) {
            return;
        }
        let Packet { mut frame, bytes, .. } = packet;
        self.counts.frames += 1;
        if is_bad
            && !self.faults_ended
            && self.rng.percent(self.faults.corrupt_percent)
            && let Body::BlobChunk { bytes, .. } = &mut frame.body
            && !bytes.is_empty()
        {
            let mut flipped = bytes.to_vec();
            let at = self.rng.below(flipped.len());
            flipped[at] ^= 1 << self.rng.below(8);
            *bytes = flipped.into();
            self.counts.corrupted += 1;
        }
        if self.counts.frames.is_multiple_of(DECODED_EVERY) {
            frame = self.round_trip(frame);
        }
        let path = (from.node * self.nodes.len() + to.node) as u64;
        self.trace.fold(self.now, 9, path, trace_hash(&frame.body));
        self.trace
            .log(self.now, || format!("{} -> {}: {}", from.node, to.node, abbreviate(&frame.body)));
        let input = Input::Received { from: from.peer, frame };
        self.enqueue(to.node, Inbound { input, bytes, from: Some((number, side)) });
    }

    /// Queues a connection event behind the node's pending inputs.
    pub(super) fn notify(&mut self, node: usize, input: Input) {
        self.enqueue(node, Inbound { input, bytes: 0, from: None });
    }

    fn enqueue(&mut self, index: usize, inbound: Inbound) {
        let node = &mut self.nodes[index];
        if !node.is_up() {
            return;
        }
        if node.inbox.is_empty() && node.busy_until <= self.now {
            return self.process_inbound(index, inbound);
        }
        node.inbox.push_back(inbound);
        if node.inbox.len() == 1 {
            let (at, boot) = (node.busy_until.max(self.now), node.boot);
            self.queue.add(at, SimEvent::Idle { node: index, boot });
        }
    }

    pub(super) fn drain_inbox(&mut self, index: usize, boot: u32) {
        if !self.nodes[index].is_running(boot) {
            return;
        }
        // An input stays queued until it is processed, so that later arrivals cannot overtake it.
        while self.nodes[index].busy_until <= self.now
            && let Some(inbound) = self.nodes[index].inbox.pop_front()
        {
            self.process_inbound(index, inbound);
        }
        let node = &self.nodes[index];
        if !node.inbox.is_empty() {
            self.queue.add(node.busy_until, SimEvent::Idle { node: index, boot });
        }
    }

    fn process_inbound(&mut self, index: usize, inbound: Inbound) {
        let Inbound { input, bytes, from } = inbound;
        if let Some((number, side)) = from {
            let connection = &mut self.network.connections[number];
            let was_full = connection.unread[side] >= WINDOW_BYTES;
            connection.unread[side] -= bytes;
            let (writer, reader) = (connection.ends[side].node, connection.ends[1 - side].peer);
            if was_full {
                self.write(writer, reader);
            }
            let cost = RECEIVE_COST + Duration::from_micros(bytes as u64 / BYTES_PER_MICRO);
            self.nodes[index].busy_until = self.now.plus(cost);
        }
        if let Input::Received { frame, .. } = &input
            && self.nodes[index].disk.is_full
            && needs_disk(&frame.body)
        {
            // Drop the frame. The peer resends it later.
            return;
        }
        if self.has(Bug::FutureIsRefused)
            && let Input::Received {
                frame: Frame { body: Body::Events { batches, .. }, .. }, ..
            } = &input
        {
            let latest = self.wall_ms(index) + 60_000;
            let read = batches.iter().filter_map(|batch| batch.batch().ok());
            if read.flat_map(|batch| batch.events).any(|event| event.time_ms > latest) {
                return;
            }
        }
        if let Some(tap) = &mut self.tap {
            tap.extend(Tapped::of(&input).map(|tapped| (index, tapped)));
        }
        self.handle_gossip(index, input);
    }

    /// Encodes and decodes a frame. Any difference is a codec bug.
    fn round_trip(&mut self, frame: Frame) -> Frame {
        let arrived = frame.encode().and_then(|bytes| Frame::decode(&mut bytes[4..].to_vec()));
        match arrived {
            Ok(Some(arrived)) if arrived == frame => arrived,
            other => {
                self.violate("I16", format!("a frame failed to round-trip: {other:?}"));
                frame
            }
        }
    }

    pub(super) fn send_events(&mut self, from: usize, to: Peer, mut batches: Vec<u64>) {
        if self.has(Bug::UnreadCountsAsSent) {
            let marked = &mut self.nodes[from].marked_sent;
            batches.retain(|position| marked.insert((to, *position)));
            batches.truncate(READS_MAX);
        }
        let disk = &self.nodes[from].disk;
        // Batches that expired in the meantime are safe to skip.
        let batches: Vec<_> =
            batches.iter().filter_map(|position| disk.batch(*position).cloned()).collect();
        for frame in pack_events(batches, true, true, None) {
            self.send(from, to, None, Class::Event, frame);
        }
    }

    /// Returns the established connection between two nodes, if any.
    pub(super) fn connection(&self, one: usize, other: usize) -> Option<usize> {
        match self.nodes[one].links.get(&self.nodes[other].own)?.state {
            State::Up(number) => Some(number),
            _ => None,
        }
    }

    /// Closes a connection that has been idle for the timeout, unless either side keeps it alive.
    pub(super) fn close_if_idle(&mut self, number: usize) {
        let connection = &self.network.connections[number];
        if connection.lost == [true; 2] {
            return;
        }
        let [one, other] = connection.ends;
        let uses = |own: End, other: End| {
            let link = self.nodes[own.node].links.get(&other.peer);
            let link = link.filter(|link| link.state == State::Up(number));
            link.is_some_and(|link| link.keep_alive) && self.nodes[own.node].is_running(own.boot)
        };
        let last = connection.last_arrival.into_iter().max().unwrap_or_default();
        if uses(one, other) || uses(other, one) || self.now.since(last) < IDLE_TIMEOUT {
            return self.after(IDLE_TIMEOUT, SimEvent::IdleCheck { connection: number });
        }
        self.counts.idle_closed += 1;
        self.disconnect(number, [false; 2], RESET_DELAY);
    }

    /// Breaks a connection, and drops in-flight frames in the `lost` directions. Each end detects it after
    /// its own delay.
    pub(super) fn disconnect(
        &mut self,
        connection: usize,
        lost: [bool; 2],
        detection: (Duration, Duration),
    ) {
        self.counts.cuts += 1;
        let broken = &mut self.network.connections[connection];
        broken.lost = [broken.lost[0] || lost[0], broken.lost[1] || lost[1]];
        let (ends, last) = (broken.ends, broken.last_arrival);
        for (own, other) in [(0, 1), (1, 0)] {
            let mut at = self.now.plus(self.rng.duration(detection));
            if !lost[other] {
                at = at.max(last[other]);
            }
            let (end, peer) = (ends[own], ends[other].peer);
            self.queue.add(at, SimEvent::LinkEnded { end, peer, connection });
        }
    }

    pub(super) fn link_ended(&mut self, end: End, peer: Peer, connection: usize) {
        self.network.connections[connection].lost = [true; 2];
        let link = self.nodes[end.node].links.get_mut(&peer);
        let link = link.filter(|link| link.state == State::Up(connection));
        if let Some(link) = link {
            link.reset();
            self.trace.fold(self.now, 10, end.node as u64, connection as u64);
            self.notify(end.node, Input::Disconnected { peer });
        }
    }

    /// Breaks the connections of a crashed process.
    pub(super) fn drop_links_of(&mut self, index: usize) {
        // Frames that were already sent may still arrive.
        let lost_percent = [0, 50, 100][self.rng.below(3)];
        for link in std::mem::take(&mut self.nodes[index].links).into_values() {
            if let State::Up(connection) = link.state {
                let lost = self.rng.percent(lost_percent);
                self.disconnect(connection, [lost; 2], RESET_DELAY);
            }
        }
    }
}

/// Whether a node with a full disk must drop this frame.
fn needs_disk(body: &Body) -> bool {
    match body {
        Body::Notice(notice) => notice.kind != Notice::KILL,
        Body::Events { .. }
        | Body::BlobChunk { .. }
        | Body::Patch { .. }
        | Body::RecordResponse { .. }
        | Body::Evicted(_)
        | Body::Gaps { .. } => true,
        _ => false,
    }
}

fn trace_hash(body: &Body) -> u64 {
    match body {
        Body::Hello(_) => 0,
        Body::Swim(bytes) => 1 ^ hash_bytes(bytes),
        Body::Heartbeat { root, .. } => 2 ^ hash_bytes(&root.0),
        Body::Summary { page, .. } => 3 + page.entries.len() as u64,
        Body::Events { batches, repair, .. } => {
            let bytes: usize = batches.iter().map(|batch| batch.body.len()).sum();
            4 + (bytes as u64) * 2 + u64::from(*repair)
        }
        Body::Channel(_) => 5,
        Body::TrieRequest { .. } => 7,
        Body::TrieResponse { .. } => 8,
        Body::RecordRequest { .. } => 9,
        Body::RecordResponse { .. } => 10,
        Body::BlobRequest { offset, .. } => 11 + (u64::from(*offset) << 8),
        Body::BlobChunk { offset, .. } => 12 + (u64::from(*offset) << 8),
        Body::BlobNotFound { .. } => 13,
        Body::Durable(streams) => 15 + ((streams.len() as u64) << 8),
        // For other frames, the order and path in the trace are enough.
        _ => 16,
    }
}

/// Formats a frame body, truncated to one line.
fn abbreviate(body: &Body) -> String {
    let mut text = format!("{body:?}");
    if let Some((end, _)) = text.char_indices().nth(160) {
        text.truncate(end);
    }
    text
}

//! What the shells do with connections: dial, send, wait, lose, read.

use std::time::Duration;

use cairn_gossip::frame::pack_events;
use cairn_gossip::{Address, Body, Class, Frame, Input, Notice, Peer};

use super::bugs::Bug;
use super::network::{Connection, End, State, WINDOW_BYTES};
use super::node::{address, index_of};
use super::outbox::{OUTBOX_BYTES_MAX, Packet};
use super::regions;
use super::tap::Tapped;
use super::trace::hash_bytes;
use super::world::{Happening, World};

/// Every so many frames are really decoded on their way.
const DECODED_EVERY: u64 = 32;

/// How late an end notices that its connection was reset or closed.
pub(super) const SOON: (Duration, Duration) =
    (Duration::from_micros(10), Duration::from_millis(30));

/// After so long without a need a connection is closed.
const UNNEEDED_FOR: Duration = Duration::from_secs(30);

/// What a frame costs whoever reads it: decryption, decoding, a look at what is known.
const READING_TAKES: Duration = Duration::from_micros(15);
const BYTES_A_MICRO: u64 = 1_000;

/// Batches that are read for a peer with [`Bug::UnreadCountsAsSent`]: as many for a small fleet as the
/// agent's 512 for a large one.
const READS_MAX: usize = 2;

/// What a process has not looked at yet.
#[derive(Debug)]
pub(crate) struct Letter {
    input: Input,
    bytes: usize,
    /// The connection and the side that sent it.
    from: Option<(usize, usize)>,
}

impl World {
    /// How long something travels from one machine to another.
    fn latency(&mut self, from: usize, to: usize) -> Duration {
        if self.has(Bug::UnseededChance) {
            use std::hash::{BuildHasher as _, RandomState};
            return Duration::from_micros(RandomState::new().hash_one(from) % 10_000);
        }
        match self.faults.regions {
            true => regions::latency(from, to, &mut self.chance),
            false => self.chance.duration(self.faults.latency),
        }
    }

    /// Dials a peer unless that is under way or a connection stands.
    pub(super) fn reach(&mut self, from: usize, peer: Peer, addr: &Address) {
        let link = self.nodes[from].links.entry(peer).or_default();
        if link.state == State::Idle {
            link.state = State::Dialling;
            self.dial(from, addr, Some(peer));
        }
    }

    /// Dials an address. Whoever answers there is a peer, also when another one is wanted.
    pub(super) fn dial(&mut self, node: usize, addr: &Address, wanted: Option<Peer>) {
        let (to, life) = (index_of(addr).min(self.nodes.len() - 1), self.nodes[node].life);
        let latency = self.latency(node, to);
        // A connection that meets silence takes a while to give up.
        let delay = match self.network.apart(node, to) {
            true => self.chance.around(Duration::from_millis(1_500)),
            false => latency * 3,
        };
        self.after(delay, Happening::Dialled { node, life, to, wanted });
    }

    pub(super) fn dialled(&mut self, node: usize, life: u32, to: usize, wanted: Option<Peer>) {
        if !self.nodes[node].lives(life) {
            return;
        }
        self.trace.fold(self.now, 8, node as u64, to as u64);
        let answers =
            self.nodes[to].is_up() && !self.network.apart(node, to) && self.shake_hands(node, to);
        if answers && node != to {
            self.stands(node, to);
        }
        let Some(peer) = wanted else {
            if answers {
                let (seed, peer) = (address(to), self.nodes[to].own);
                self.hear(node, Input::Found { seed, peer });
            }
            return;
        };
        // It may have dialled us meanwhile.
        let link = self.nodes[node].links.get_mut(&peer);
        if let Some(link) = link.filter(|link| link.state == State::Dialling) {
            link.idle();
            self.hear(node, Input::Disconnected { peer });
        }
    }

    /// A new connection stands. From now on both ends write to it; what is on its way over an older
    /// one arrives all the same.
    fn stands(&mut self, dialler: usize, other: usize) {
        let end = |node: usize| {
            let process = &self.nodes[node];
            End { node, life: process.life, peer: process.own }
        };
        let ends = [end(dialler), end(other)];
        let number = self.network.connections.len();
        let bad = self.chance.percent(20);
        self.network.connections.push(Connection::new(ends, bad));
        self.after(UNNEEDED_FOR, Happening::Needed { connection: number });
        let repeat = !self.calm && self.chance.percent(self.faults.repeat_percent);
        for (side, (own, other)) in [(ends[0], ends[1]), (ends[1], ends[0])].into_iter().enumerate()
        {
            let peer = other.peer;
            let link = self.nodes[own.node].links.entry(peer).or_default();
            let is_news = !matches!(link.state, State::Up(_));
            link.state = State::Up(number);
            let again = link.again(self.now);
            if repeat {
                self.counts.repeated += again.len() as u64;
                again.into_iter().for_each(|packet| self.transmit(number, side, packet));
            }
            self.write(own.node, peer);
            if is_news {
                let addr = address(other.node);
                self.hear(own.node, Input::Connected { peer, addr });
            }
        }
    }

    /// Sends a frame. Without a connection the peer is dialled `at` an address, or never hears it.
    pub(super) fn send(
        &mut self,
        from: usize,
        to: Peer,
        at: Option<&Address>,
        class: Class,
        frame: Frame,
    ) {
        if let Some(addr) = at {
            self.reach(from, to, addr);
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
                return self
                    .violate("I16", format!("node {from} made a frame for nobody: {error}"));
            }
        };
        if matches!(
            packet.frame.body,
            Body::Events { .. } | Body::Channel(_) | Body::Broadcast { .. } | Body::Notice(_)
        ) {
            link.remember(&packet, now);
        }
        let bytes_max = if has_limit { OUTBOX_BYTES_MAX } else { usize::MAX };
        let fits = link.outbox.push(class, packet, bytes_max);
        node.most_waiting = node.most_waiting.max(link.outbox.bytes());
        if fits {
            return self.write(from, to);
        }
        // Too slow a reader: it catches up when it is connected again.
        if let State::Up(number) = link.state
            && self.network.connections[number].lost != [true; 2]
        {
            self.counts.slow += 1;
            self.break_up(number, [true; 2], SOON);
        }
    }

    /// Whatever waits for a peer leaves, as far as the peer reads.
    fn write(&mut self, from: usize, to: Peer) {
        loop {
            let Some(link) = self.nodes[from].links.get_mut(&to) else { return };
            let State::Up(number) = link.state else { return };
            let connection = &self.network.connections[number];
            let side = connection.side_of(from);
            if connection.unread[side] >= WINDOW_BYTES {
                return;
            }
            let Some(packet) = link.outbox.pop() else { return };
            self.transmit(number, side, packet);
        }
    }

    fn transmit(&mut self, number: usize, side: usize, packet: Packet) {
        let ends = self.network.connections[number].ends;
        let (from, to) = (ends[side].node, ends[1 - side].node);
        let latency = self.latency(from, to);
        let node = &mut self.nodes[from];
        let takes = Duration::from_nanos(packet.bytes as u64 * self.faults.byte_nanos);
        let sent = self.now.max(node.busy_until).max(node.sent_until).plus(takes);
        node.sent_until = sent;
        let at = self.network.carry((number, side), &packet, sent, latency);
        let packet = Box::new(packet);
        self.queue.add(at, Happening::Arrived { connection: number, side, packet });
    }

    pub(super) fn arrived(&mut self, number: usize, side: usize, packet: Packet) {
        let Connection { ends, lost, bad, .. } = &self.network.connections[number];
        let (from, to, is_bad) = (ends[side], ends[1 - side], *bad);
        if lost[side] || !self.nodes[to.node].lives(to.life) {
            return;
        }
        let Packet { mut frame, bytes, .. } = packet;
        self.counts.frames += 1;
        if is_bad
            && !self.calm
            && self.chance.percent(self.faults.corrupt_percent)
            && let Body::BlobChunk { bytes, .. } = &mut frame.body
            && !bytes.is_empty()
        {
            let mut flipped = bytes.to_vec();
            let at = self.chance.below(flipped.len());
            flipped[at] ^= 1 << self.chance.below(8);
            *bytes = flipped.into();
            self.counts.corrupted += 1;
        }
        if self.counts.frames.is_multiple_of(DECODED_EVERY) {
            frame = self.through_the_wire(frame);
        }
        let path = (from.node * self.nodes.len() + to.node) as u64;
        self.trace.fold(self.now, 9, path, kind(&frame.body));
        self.trace
            .say(self.now, || format!("{} -> {}: {}", from.node, to.node, brief(&frame.body)));
        let input = Input::Received { from: from.peer, frame };
        self.take_in(to.node, Letter { input, bytes, from: Some((number, side)) });
    }

    /// Something reaches a process, behind what it has not had time for.
    pub(super) fn hear(&mut self, node: usize, input: Input) {
        self.take_in(node, Letter { input, bytes: 0, from: None });
    }

    fn take_in(&mut self, index: usize, letter: Letter) {
        let node = &mut self.nodes[index];
        if !node.is_up() {
            return;
        }
        if node.inbox.is_empty() && node.busy_until <= self.now {
            return self.open(index, letter);
        }
        node.inbox.push_back(letter);
        if node.inbox.len() == 1 {
            let (at, life) = (node.busy_until.max(self.now), node.life);
            self.queue.add(at, Happening::Idle { node: index, life });
        }
    }

    pub(super) fn empty_inbox(&mut self, index: usize, life: u32) {
        if !self.nodes[index].lives(life) {
            return;
        }
        // It stays in its place until it was read: what comes meanwhile is behind it.
        while self.nodes[index].busy_until <= self.now
            && let Some(letter) = self.nodes[index].inbox.pop_front()
        {
            self.open(index, letter);
        }
        let node = &self.nodes[index];
        if !node.inbox.is_empty() {
            self.queue.add(node.busy_until, Happening::Idle { node: index, life });
        }
    }

    fn open(&mut self, index: usize, letter: Letter) {
        let Letter { input, bytes, from } = letter;
        if let Some((number, side)) = from {
            let connection = &mut self.network.connections[number];
            let was_full = connection.unread[side] >= WINDOW_BYTES;
            connection.unread[side] -= bytes;
            let (writer, reader) = (connection.ends[side].node, connection.ends[1 - side].peer);
            if was_full {
                self.write(writer, reader);
            }
            let reads = READING_TAKES + Duration::from_micros(bytes as u64 / BYTES_A_MICRO);
            self.nodes[index].busy_until = self.now.plus(reads);
        }
        if let Input::Received { frame, .. } = &input
            && self.nodes[index].disk.is_full
            && must_be_written(&frame.body)
        {
            // Left with the peer, which tells it again.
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
        self.tell(index, input);
    }

    /// Decodes: a frame that does not survive is a bug of the codec.
    fn through_the_wire(&mut self, frame: Frame) -> Frame {
        let arrived = frame.encode().and_then(|bytes| Frame::decode(&mut bytes[4..].to_vec()));
        match arrived {
            Ok(Some(arrived)) if arrived == frame => arrived,
            other => {
                self.violate("I16", format!("a frame does not survive the wire: {other:?}"));
                frame
            }
        }
    }

    pub(super) fn send_events(&mut self, from: usize, to: Peer, mut batches: Vec<u64>) {
        if self.has(Bug::UnreadCountsAsSent) {
            let booked = &mut self.nodes[from].booked;
            batches.retain(|local| booked.insert((to, *local)));
            batches.truncate(READS_MAX);
        }
        let disk = &self.nodes[from].disk;
        // What was forgotten meanwhile is nobody's loss.
        let batches: Vec<_> =
            batches.iter().filter_map(|local| disk.batch(*local).cloned()).collect();
        for frame in pack_events(batches, true, true, None) {
            self.send(from, to, None, Class::Event, frame);
        }
    }

    /// The connection between two nodes, if one stands.
    pub(super) fn connection(&self, one: usize, other: usize) -> Option<usize> {
        match self.nodes[one].links.get(&self.nodes[other].own)?.state {
            State::Up(number) => Some(number),
            _ => None,
        }
    }

    /// Closes a connection that neither side keeps once it has been silent for a while.
    pub(super) fn close_unneeded(&mut self, number: usize) {
        let connection = &self.network.connections[number];
        if connection.lost == [true; 2] {
            return;
        }
        let [one, other] = connection.ends;
        let uses = |own: End, other: End| {
            let link = self.nodes[own.node].links.get(&other.peer);
            let link = link.filter(|link| link.state == State::Up(number));
            link.is_some_and(|link| link.kept) && self.nodes[own.node].lives(own.life)
        };
        let last = connection.last_arrival.into_iter().max().unwrap_or_default();
        if uses(one, other) || uses(other, one) || self.now.since(last) < UNNEEDED_FOR {
            return self.after(UNNEEDED_FOR, Happening::Needed { connection: number });
        }
        self.counts.unneeded += 1;
        self.break_up(number, [false; 2], SOON);
    }

    /// A connection breaks, and with it what is in flight in the directions that are `lost`. Each
    /// end notices after a while of its own.
    pub(super) fn break_up(
        &mut self,
        connection: usize,
        lost: [bool; 2],
        notice: (Duration, Duration),
    ) {
        self.counts.cuts += 1;
        let broken = &mut self.network.connections[connection];
        broken.lost = [broken.lost[0] || lost[0], broken.lost[1] || lost[1]];
        let (ends, last) = (broken.ends, broken.last_arrival);
        for (own, other) in [(0, 1), (1, 0)] {
            let mut at = self.now.plus(self.chance.duration(notice));
            if !lost[other] {
                at = at.max(last[other]);
            }
            let (end, peer) = (ends[own], ends[other].peer);
            self.queue.add(at, Happening::LinkEnded { end, peer, connection });
        }
    }

    pub(super) fn link_ended(&mut self, end: End, peer: Peer, connection: usize) {
        self.network.connections[connection].lost = [true; 2];
        let link = self.nodes[end.node].links.get_mut(&peer);
        let link = link.filter(|link| link.state == State::Up(connection));
        if let Some(link) = link {
            link.idle();
            self.trace.fold(self.now, 10, end.node as u64, connection as u64);
            self.hear(end.node, Input::Disconnected { peer });
        }
    }

    /// A process is gone, and its connections with it.
    pub(super) fn drop_links_of(&mut self, index: usize) {
        // What it had sent may be on its way all the same: nobody takes it back.
        let lost_percent = [0, 50, 100][self.chance.below(3)];
        for link in std::mem::take(&mut self.nodes[index].links).into_values() {
            if let State::Up(connection) = link.state {
                let lost = self.chance.percent(lost_percent);
                self.break_up(connection, [lost; 2], SOON);
            }
        }
    }
}

/// What a node on a full disk cannot take.
fn must_be_written(body: &Body) -> bool {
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

fn kind(body: &Body) -> u64 {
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
        // Whatever is added to the messages: its order and its place are in the trace already.
        _ => 16,
    }
}

/// A body in at most a line.
fn brief(body: &Body) -> String {
    let mut text = format!("{body:?}");
    if let Some((end, _)) = text.char_indices().nth(160) {
        text.truncate(end);
    }
    text
}

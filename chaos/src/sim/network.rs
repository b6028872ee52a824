//! Simulated connections between processes, with loss and duplication.
//!
//! A connection is TCP between two processes and carries frames in both directions, whichever side
//! dialled it. Frames keep their order within one direction, but not across connections.
//! Loss is a connection that breaks with what was in flight. A shell that cannot know whether its
//! last frames arrived may send them again on the next connection. A slow reader fills the sender's
//! outbox.

use std::collections::VecDeque;
use std::time::Duration;

use cairn_gossip::frame::KIND_NAMES;
use cairn_gossip::{Frame, Peer, Time};

use super::outbox::{Outbox, Packet};

/// Frames that may be repeated on the next connection.
const RECENT_MAX: usize = 6;
/// After so long a shell knows that a frame has arrived.
const RECENT_FOR: Duration = Duration::from_secs(10);
/// Bytes that are sent before the other side has read any: more wait in the outbox.
pub(crate) const WINDOW_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Idle,
    Dialling,
    /// Frames go over this connection, even when it has broken and nobody noticed yet.
    Up(usize),
}

/// What a process knows of a peer.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) state: State,
    /// The core wants it to stay while nothing is said on it.
    pub(crate) kept: bool,
    pub(crate) outbox: Outbox,
    recent: VecDeque<(Time, Packet)>,
}

impl Link {
    /// No connection, nothing waiting.
    pub(crate) fn idle(&mut self) {
        self.state = State::Idle;
        self.outbox.clear();
    }

    /// The last frames of the connection before, which may have arrived.
    pub(crate) fn again(&mut self, now: Time) -> Vec<Packet> {
        let recent = self.recent.drain(..).filter(|(at, _)| now.since(*at) < RECENT_FOR);
        recent.map(|(_, packet)| packet).collect()
    }

    /// Some of what was sent.
    pub(crate) fn sent(&self) -> impl Iterator<Item = &Frame> {
        self.recent.iter().map(|(_, packet)| &packet.frame)
    }

    /// Remembers a frame that a nervous shell may send again.
    pub(crate) fn remember(&mut self, packet: &Packet, now: Time) {
        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((now, packet.clone()));
    }
}

/// One process at an end of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) node: usize,
    pub(crate) life: u32,
    pub(crate) peer: Peer,
}

/// One connection. Each direction is named by the end that sends.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) ends: [End; 2],
    /// When the last of what was sent arrives.
    pub(crate) last_arrival: [Time; 2],
    /// Bytes that were sent and are not read yet.
    pub(crate) unread: [usize; 2],
    /// What is in flight never arrives, nor what is sent until somebody notices.
    pub(crate) lost: [bool; 2],
    /// Flips bits in content.
    pub(crate) bad: bool,
}

impl Connection {
    pub(crate) fn new(ends: [End; 2], bad: bool) -> Connection {
        let last_arrival = [Time::ZERO; 2];
        Connection { ends, last_arrival, unread: [0; 2], lost: [false; 2], bad }
    }

    /// The end at which a node is.
    pub(crate) fn side_of(&self, node: usize) -> usize {
        usize::from(self.ends[0].node != node)
    }

    /// When what `side` sends at `sent` arrives: never before what it sent before.
    pub(crate) fn arrival(&mut self, side: usize, sent: Time, latency: Duration) -> Time {
        self.last_arrival[side] = self.last_arrival[side].max(sent.plus(latency));
        self.last_arrival[side]
    }
}

/// What went over all connections since somebody began to count.
#[derive(Clone, Debug)]
pub(crate) struct Traffic {
    /// Frames and bytes by [`KIND_NAMES`].
    pub(crate) kinds: [(u64, u64); KIND_NAMES.len()],
    /// Frames of at least so many bytes carry the payload that is looked at.
    pub(crate) payload_bytes: usize,
    pub(crate) payloads: u64,
}

impl Traffic {
    pub(crate) fn from(payload_bytes: usize) -> Traffic {
        Traffic { kinds: [(0, 0); KIND_NAMES.len()], payload_bytes, payloads: 0 }
    }

    fn count(&mut self, packet: &Packet) {
        if let Some((frames, bytes)) = self.kinds.get_mut(usize::from(packet.kind)) {
            *frames += 1;
            *bytes += packet.bytes as u64;
        }
        self.payloads += u64::from(packet.bytes >= self.payload_bytes);
    }
}

/// All connections that ever stood, and which nodes a partition keeps apart.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) connections: Vec<Connection>,
    /// By node: which side of the partition it is on; all zero without one.
    pub(crate) side: Vec<u8>,
    /// With it, only what goes from side 1 to side 0 is blocked.
    pub(crate) one_way: bool,
    pub(crate) traffic: Traffic,
}

impl Network {
    pub(crate) fn new(nodes: usize) -> Network {
        let (side, traffic) = (vec![0; nodes], Traffic::from(0));
        Network { connections: Vec::new(), side, one_way: false, traffic }
    }

    /// A frame leaves: over which connection, from which side, when, and for how long it travels.
    /// Returns when it arrives.
    pub(crate) fn carry(
        &mut self,
        (number, side): (usize, usize),
        packet: &Packet,
        sent: Time,
        latency: Duration,
    ) -> Time {
        self.traffic.count(packet);
        let connection = &mut self.connections[number];
        connection.unread[side] += packet.bytes;
        connection.arrival(side, sent, latency)
    }

    pub(crate) fn is_split(&self) -> bool {
        self.side.iter().any(|side| *side != 0)
    }

    /// Whether a partition stands between two nodes in this direction.
    pub(crate) fn blocked(&self, from: usize, to: usize) -> bool {
        let (from, to) = (self.side[from], self.side[to]);
        from != to && (!self.one_way || from > to)
    }

    /// Whether no connection can be opened between two nodes.
    pub(crate) fn apart(&self, one: usize, other: usize) -> bool {
        self.blocked(one, other) || self.blocked(other, one)
    }
}

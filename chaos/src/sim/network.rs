//! Simulated connections between processes, with loss and duplication.
//!
//! A connection models TCP and carries frames in both directions, whichever side dialed it. Frames are
//! ordered within one direction, but not across connections. A broken connection loses its in-flight frames.
//! A shell that cannot know whether its last frames arrived may resend them on the next connection. A slow
//! reader fills the sender's outbox.

use std::collections::VecDeque;
use std::time::Duration;

use cairn_gossip::frame::KIND_NAMES;
use cairn_gossip::{Frame, Peer, SendQueue, Time};

/// Maximum number of frames resent on the next connection.
const RECENT_MAX: usize = 6;
/// Older frames are known to have arrived, and are never resent.
const RECENT_FOR: Duration = Duration::from_secs(10);
/// Maximum queued bytes per peer. An eighth of the agent's limit, so that a small fleet reaches it.
pub(crate) const OUTBOX_BYTES_MAX: usize = 1 << 20;

/// A frame and its encoded size.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) frame: Frame,
    pub(crate) kind: u8,
    pub(crate) bytes: usize,
}

/// Send window: the limit on unread bytes. Further frames wait in the outbox.
pub(crate) const WINDOW_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Idle,
    Dialling,
    /// Frames use this connection, even if it has broken undetected.
    Up(usize),
}

/// A process's connection state for one peer.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) state: State,
    /// Whether the core wants the connection kept open while idle.
    pub(crate) keep_alive: bool,
    pub(crate) outbox: SendQueue<Packet>,
    recent: VecDeque<(Time, Packet)>,
}

impl Link {
    /// Drops the connection and all queued frames.
    pub(crate) fn reset(&mut self) {
        self.state = State::Idle;
        self.outbox = SendQueue::default();
    }

    /// Takes the last frames of the previous connection, which may already have arrived.
    pub(crate) fn take_recent(&mut self, now: Time) -> Vec<Packet> {
        let recent = self.recent.drain(..).filter(|(at, _)| now.since(*at) < RECENT_FOR);
        recent.map(|(_, packet)| packet).collect()
    }

    pub(crate) fn recent_frames(&self) -> impl Iterator<Item = &Frame> {
        self.recent.iter().map(|(_, packet)| &packet.frame)
    }

    /// Records a frame that may be resent after a reconnect.
    pub(crate) fn record_sent(&mut self, packet: &Packet, now: Time) {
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
    pub(crate) boot: u32,
    pub(crate) peer: Peer,
}

/// A connection. Per-direction arrays are indexed by the sending end.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) ends: [End; 2],
    pub(crate) last_arrival: [Time; 2],
    /// Bytes that were sent and are not read yet.
    pub(crate) unread: [usize; 2],
    /// Whether the direction is broken: in-flight and later frames are dropped.
    pub(crate) lost: [bool; 2],
    /// Whether the connection flips bits in blob content.
    pub(crate) corrupts: bool,
}

impl Connection {
    pub(crate) fn new(ends: [End; 2], corrupts: bool) -> Connection {
        let last_arrival = [Time::ZERO; 2];
        Connection { ends, last_arrival, unread: [0; 2], lost: [false; 2], corrupts }
    }

    pub(crate) fn side_of(&self, node: usize) -> usize {
        usize::from(self.ends[0].node != node)
    }

    /// Returns the arrival time of a frame that `side` sends at `sent`, preserving FIFO order.
    pub(crate) fn arrival(&mut self, side: usize, sent: Time, latency: Duration) -> Time {
        self.last_arrival[side] = self.last_arrival[side].max(sent.plus(latency));
        self.last_arrival[side]
    }
}

/// Traffic on all connections since the last reset.
#[derive(Clone, Debug)]
pub(crate) struct Traffic {
    /// Frames and bytes by [`KIND_NAMES`].
    pub(crate) kinds: [(u64, u64); KIND_NAMES.len()],
}

impl Default for Traffic {
    fn default() -> Traffic {
        Traffic { kinds: [(0, 0); KIND_NAMES.len()] }
    }
}

impl Traffic {
    fn count(&mut self, packet: &Packet) {
        if let Some((frames, bytes)) = self.kinds.get_mut(usize::from(packet.kind)) {
            *frames += 1;
            *bytes += packet.bytes as u64;
        }
    }
}

/// All connections ever opened, and the current partition.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) connections: Vec<Connection>,
    /// Each node's side of the partition; all zero without a partition.
    pub(crate) side: Vec<u8>,
    /// If set, only traffic from side 1 to side 0 is blocked.
    pub(crate) one_way: bool,
    /// No partition begins before this time.
    pub(crate) whole_until: Time,
    /// The nodes from this index on accept no connections.
    dial_out_from: Option<u32>,
    pub(crate) traffic: Traffic,
}

impl Network {
    pub(crate) fn new(nodes: usize, dial_out_from: Option<u32>) -> Network {
        let (side, traffic) = (vec![0; nodes], Traffic::default());
        Network {
            connections: Vec::new(),
            side,
            one_way: false,
            whole_until: Time::ZERO,
            dial_out_from,
            traffic,
        }
    }

    /// Accounts for a frame sent from `side` of connection `number`, and returns its arrival time.
    pub(crate) fn transmit(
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

    /// Whether a partition blocks traffic from `from` to `to`.
    pub(crate) fn is_blocked(&self, from: usize, to: usize) -> bool {
        let (from, to) = (self.side[from], self.side[to]);
        from != to && (!self.one_way || from > to)
    }

    /// Whether `to` accepts connections from `from`, apart from partitions.
    pub(crate) fn is_dialable(&self, from: usize, to: usize) -> bool {
        from == to || self.dial_out_from.is_none_or(|first| to < first as usize)
    }

    /// Whether no connection can be opened between two nodes.
    pub(crate) fn is_separated(&self, one: usize, other: usize) -> bool {
        self.is_blocked(one, other) || self.is_blocked(other, one)
    }
}

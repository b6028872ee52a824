//! The effects that a replica requests, as data.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::address::Address;
use crate::directive::{ChannelRecord, Directive};
use crate::dropped::Dropped;
use crate::event::{Batch, SignedBatch};
use crate::evicted::{Evicted, FetchedKeys};
use crate::fault::Fault;
use crate::frame::Frame;
use crate::head::BundleHead;
use crate::header::BatchHeader;
use crate::id::{Dot, NodeId, Peer, Stream};
use crate::input::{Level, Token};
use crate::keys::Displaced;
use crate::notice::Notice;
use crate::time::Time;
use crate::vector::VersionVector;

/// Which of a peer's queues a frame waits in. Smaller is sent first; a full queue drops the
/// frame, and anti-entropy brings again what mattered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Directives and heads: exempt from every byte budget.
    Directive,
    /// Membership: small, and late is as bad as lost.
    Member,
    /// Events, summaries and acknowledgements.
    Event,
    /// Content.
    Bulk,
}

/// One part of an atomic, durable write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Appends to the log.
    Batch {
        /// Place in this node's order, contiguous from 0.
        local: u64,
        /// What to append.
        batch: SignedBatch,
    },
    /// Replaces a channel's register.
    Channel {
        /// Its name.
        name: String,
        /// Its record.
        record: ChannelRecord,
    },
    /// Remembers that a bundle exists.
    Head(BundleHead),
    /// Stores a bundle's envelope under the bundle's digest.
    Envelope {
        /// The bundle's digest.
        digest: Digest,
        /// The envelope, verified by `OpenEnvelope`.
        bytes: Bytes,
    },
    /// Stores a blob under its digest: temporary file, fsync, rename, directory fsync.
    Blob {
        /// BLAKE3 of the content.
        digest: Digest,
        /// The content.
        bytes: Bytes,
    },
    /// Remembers a notice; replaces the older one of its kind and name.
    Notice {
        /// Its kind.
        kind: u8,
        /// Its name within the kind.
        name: String,
        /// The notice.
        notice: Notice,
    },
    /// Drops the batches of the log before this place, and everything that is remembered of epochs
    /// below a floor.
    Forget {
        /// The place of the first batch that stays.
        first: u64,
        /// The first epoch that is not forgotten.
        floor: u32,
    },
    /// Drops the batches of the log before this place and remembers what they were: their keys, see
    /// [`crate::DroppedKeys::of`], and how far lives are known.
    Drop {
        /// The place of the first batch that stays.
        first: u64,
        /// Lives whose first events are not in the log. Each replaces what was remembered of it.
        lives: Vec<Dropped>,
        /// The highest Lamport time that the log had.
        lamport: u64,
        /// Whose idempotency keys count: this node, and what it was called.
        own: Vec<NodeId>,
        /// The keys to delete, including [`Write::FetchedKeys`].
        displaced: Displaced,
    },
    /// Replaces the summary of a stream's evicted events. It expires with the stream's epoch.
    Evicted(Stream, Evicted),
    /// Adds the keys of events that this node never had. They expire with their stream's epoch.
    FetchedKeys(FetchedKeys),
    /// Replaces the record of this ephemeral node's latest events in its hosts' streams.
    Forwarded(VersionVector),
    /// Remembers how old places of the log are at least; replaces the older ones.
    LogAges(Vec<(u64, Duration)>),
    /// Remembers that all own events before this place are held by some other node, too.
    Held {
        /// The place.
        before: u64,
    },
    /// Puts own batches aside that nobody else will ever take: what follows drops them from the log.
    SetAside {
        /// Their places.
        places: Vec<u64>,
    },
    /// Remembers how long the present epoch has lasted.
    EpochAge(Duration),
    /// Forgets a bundle that nothing names any more: its head, its envelope and these blobs.
    RemoveBundle {
        /// The bundle's digest.
        digest: Digest,
        /// Blobs that no kept bundle shares.
        blobs: Vec<Digest>,
    },
}

/// A publish that succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Published {
    /// The event's position in the log; for a retry, that of the first attempt.
    pub dot: Dot,
    /// See [`crate::Event::id`].
    pub id: Dot,
    /// The level that was reached, as asked.
    pub level: Level,
    /// Whether an earlier attempt with the same idempotency key had already written it.
    pub retry: bool,
}

/// A publish that did not succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// A part of the event is longer than allowed. Nothing was written.
    #[error("event {what} is {actual_bytes} bytes, limit {bytes_max}")]
    TooLarge {
        /// Which part.
        what: &'static str,
        /// Its length.
        actual_bytes: usize,
        /// What is allowed.
        bytes_max: usize,
    },
    /// Every event has a topic. Nothing was written.
    #[error("event has an empty topic")]
    EmptyTopic,
    /// This node's log is full of events that came just now or that no other node has yet. Nothing was
    /// written.
    #[error(
        "event log holds {events} events and {bytes} bytes, limits {events_max} and {bytes_max}"
    )]
    LogFull {
        /// Events held.
        events: u64,
        /// Bytes held.
        bytes: u64,
        /// [`crate::Config::log_events_max`].
        events_max: u64,
        /// [`crate::Config::log_bytes_max`].
        bytes_max: u64,
    },
    /// Too many publishes wait. Nothing was written.
    #[error("{waiting} publishes are waiting to be written, limit {waiting_max}")]
    QueueFull {
        /// How many wait.
        waiting: usize,
        /// [`crate::Config::publish_waiting_max`].
        waiting_max: usize,
    },
    /// This origin's stream would be one too many. Nothing was written.
    #[error("{actual} event streams are known, limit {streams_max}")]
    StreamLimit {
        /// How many are known.
        actual: usize,
        /// [`crate::STREAMS_MAX`].
        streams_max: usize,
    },
    /// More nodes were asked to confirm than ever will. Nothing was written.
    #[error("level replicated:{actual}, limit {count_max}")]
    LevelTooHigh {
        /// How many were asked for.
        actual: u8,
        /// [`crate::Config::replicas_max`].
        count_max: u8,
    },
    /// The publisher has seen events that did not reach this node in time. Nothing was written.
    #[error("publisher has seen events of {streams} streams that this node has not received")]
    ContextAhead {
        /// How many streams are behind here.
        streams: usize,
    },
    /// The time was over before the event was known to be durable. The outcome is unknown.
    #[error("{dot} was not confirmed in time: {confirmed} of {wanted} other nodes")]
    Timeout {
        /// The identity the event has if it was written.
        dot: Dot,
        /// Other nodes that confirmed it.
        confirmed: u8,
        /// Other nodes that were asked for.
        wanted: u8,
    },
    /// An ephemeral node has found no host that takes the event. Nothing was written.
    #[error("this agent is ephemeral, and {reason}")]
    NoHost {
        /// The most recent cause.
        reason: String,
    },
    /// An ephemeral node has forwarded the event, and no host has confirmed it. The outcome is unknown.
    #[error("the event was forwarded but not confirmed in time: {reason}")]
    Unanswered {
        /// The most recent cause.
        reason: String,
    },
    /// Another node uses this one's key. Nothing was written.
    #[error("this node is replacing its key: {copied}")]
    KeyRetired {
        /// How that was seen.
        copied: Copied,
    },
}

impl PublishError {
    /// What to do about it.
    pub fn hint(&self) -> &'static str {
        match self {
            PublishError::TooLarge { .. } => "put large content elsewhere and publish its address",
            PublishError::EmptyTopic => "name the topic that consumers subscribe to",
            PublishError::LogFull { .. } => {
                "publish more slowly, or raise the limit of the log: the oldest events are dropped \
                 once another agent has them"
            }
            PublishError::QueueFull { .. } => "retry with the same idempotency key after a backoff",
            PublishError::StreamLimit { .. } => "run short-lived agents with --ephemeral",
            PublishError::LevelTooHigh { .. } => "request a lower durability level",
            PublishError::ContextAhead { .. } => {
                "retry, or publish at the agent the cursor is from"
            }
            PublishError::NoHost { .. } => {
                "retry after a backoff, and check that a controller is running"
            }
            PublishError::Timeout { .. } | PublishError::Unanswered { .. } => {
                "outcome unknown: retry at this agent with the same idempotency key"
            }
            PublishError::KeyRetired { .. } => "retry shortly",
        }
    }
}

/// How a node saw that it runs on a copy of another one's state directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Copied {
    /// The other one runs, and began earlier.
    #[error("another node with this key runs at {addr}")]
    Running {
        /// Where.
        addr: Address,
    },
    /// Peers know events of this very run that it never wrote: its machine was resumed from a
    /// snapshot.
    #[error("peers know {seen}, which this run never wrote")]
    Resumed {
        /// One of them.
        seen: Dot,
    },
}

/// Why a proposed channel record was not taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// It does not hang together or is not signed by whom it must be. Nothing was written.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// It is not above what this node has. Nothing was written.
    #[error("generation {actual} of `{channel}` is not above generation {current}")]
    NotHigher {
        /// Which channel.
        channel: String,
        /// The generation proposed.
        actual: u64,
        /// The generation this node has.
        current: u64,
    },
    /// More channels than a node carries. Nothing was written.
    #[error("channel `{channel}` would be one more than the limit {channels_max}")]
    ChannelLimit {
        /// Which channel.
        channel: String,
        /// [`crate::Config::channels_max`].
        channels_max: usize,
    },
}

/// Something an operator should know. None of them stops the node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Alarm {
    /// An origin signed two things for one place. The first copy is kept.
    #[error("{stream} wrote {first} and {second} at sequence {seq}; the first is kept")]
    Equivocation {
        /// Which stream.
        stream: Stream,
        /// Where.
        seq: u64,
        /// Digest of the batch that is kept.
        first: Digest,
        /// Digest of the other one.
        second: Digest,
    },
    /// A peer sent what no correct peer sends; it was ignored.
    #[error("peer {peer}: {fault}")]
    PeerFault {
        /// Who.
        peer: Peer,
        /// What.
        fault: Fault,
    },
    /// Events of one more stream than the limit were refused.
    #[error("{stream} refused: {streams_max} event streams are known")]
    StreamLimit {
        /// Which stream.
        stream: Stream,
        /// [`crate::STREAMS_MAX`].
        streams_max: usize,
    },
    /// The fleet has more live nodes than a node tracks.
    #[error(
        "the limit of {members_max} members is reached; further nodes are missing from status and rollouts"
    )]
    MemberLimit {
        /// [`crate::Config::members_max`].
        members_max: usize,
    },
    /// A channel of a peer was refused: too many.
    #[error("channel `{channel}` refused: {channels_max} channels are known")]
    ChannelLimit {
        /// Which channel.
        channel: String,
        /// [`crate::Config::channels_max`].
        channels_max: usize,
    },
    /// A content root stays different from a peer's.
    #[error("content differs from {peer} for {for_ms} ms")]
    Diverged {
        /// Which peer.
        peer: Peer,
        /// Since how long.
        for_ms: u64,
    },
}

/// One thing to do. The order of outputs is the order to do them in.
#[derive(Clone, Debug)]
pub enum Output {
    /// Sends a frame. What cannot be sent may be dropped.
    Send {
        /// To whom.
        to: Peer,
        /// Where to dial it when there is no connection; absent: then the frame is dropped.
        at: Option<Address>,
        /// What to send.
        frame: Frame,
        /// How urgent.
        class: Class,
    },
    /// Reads these batches from the log and sends them as repair:
    /// [`crate::frame::pack_events`]`(batches, true, true, None)`, class [`Class::Event`].
    SendEvents {
        /// To whom.
        to: Peer,
        /// Their places, ascending.
        batches: Vec<u64>,
    },
    /// Reads this piece of an envelope or blob from disk and sends it as `BlobTell`, class
    /// [`Class::Bulk`]; `BlobNone` when it is gone.
    SendBlob {
        /// To whom.
        to: Peer,
        /// A bundle's digest for its envelope, otherwise a blob's.
        digest: Digest,
        /// From this byte on.
        offset: u32,
        /// At most this many bytes.
        length: u32,
        /// Trace to put into the frame.
        trace: Option<String>,
    },
    /// Keeps a connection to this peer. Its end, or failure, is reported once; the replica asks
    /// again.
    Connect {
        /// Who.
        peer: Peer,
        /// Where to dial it, when it has not dialled us.
        addr: Address,
    },
    /// The connection is no longer needed; the shell may close it when it idles.
    Disconnect {
        /// Who.
        peer: Peer,
    },
    /// Dials whoever lives at this address: a way into the cluster. [`crate::Input::Found`] says who
    /// it is; a failure is said to nobody, the replica asks again.
    Find {
        /// The address.
        addr: Address,
    },
    /// Comes back as [`crate::Input::Timer`], not before `at`. Never cancelled.
    Arm {
        /// Which.
        token: Token,
        /// When.
        at: Time,
    },
    /// Writes all of this atomically and syncs it; completion comes back as
    /// [`crate::Input::Persisted`]. Tickets may complete in any order. A failure is fatal: the
    /// shell stops and starts again from disk.
    Persist {
        /// Which.
        ticket: u64,
        /// What.
        writes: Vec<Write>,
    },
    /// A batch is durable here and everything it depends on was delivered before.
    Delivered {
        /// Place in this node's order, contiguous from 0.
        local: u64,
        /// The events.
        batch: Arc<Batch>,
        /// The same without payloads.
        header: Box<BatchHeader>,
        /// Per event: a copy of a key that was delivered here before. Counts as delivered, is not
        /// shown to consumers.
        suppressed: Vec<bool>,
        /// W3C `traceparent` it travelled with.
        trace: Option<String>,
    },
    /// What the log held before this place is dropped: see [`Write::Drop`] and [`Write::Forget`].
    Forgotten {
        /// The place of the first batch that stays.
        first: u64,
    },
    /// Events that this node lacked are held by nobody any more. They count as delivered.
    Gap {
        /// Up to where, by life.
        lives: Vec<Dropped>,
        /// Retained events that have the key of one of them, each with that copy.
        copies: Vec<(Dot, Dot)>,
    },
    /// This node was alone for longer than anything is kept. Its own events of that time are put aside:
    /// see [`Write::SetAside`].
    SetAside {
        /// How many events.
        events: u64,
    },
    /// The answer to [`crate::Input::Publish`].
    Published {
        /// Which.
        request: u64,
        /// The outcome.
        result: Result<Published, PublishError>,
    },
    /// A higher directive is accepted and durable.
    ChannelChanged {
        /// Which channel.
        channel: String,
        /// What it should be.
        directive: Box<Directive>,
        /// The register.
        record: ChannelRecord,
        /// W3C `traceparent` it travelled with.
        trace: Option<String>,
    },
    /// A record given to [`crate::Input::Propose`] was not taken.
    ProposalRefused {
        /// Which channel, as far as it could be read.
        channel: String,
        /// Digest of its newest directive, none for an empty record.
        directive: Option<Digest>,
        /// Why.
        error: ProposeError,
    },
    /// An envelope arrived: check that it is the bundle `digest`, its signatures and its
    /// manifest, and answer with [`crate::Input::EnvelopeOpened`]. It is persisted afterwards.
    OpenEnvelope {
        /// Which bundle.
        digest: Digest,
        /// The envelope, of the length that was announced.
        bytes: Bytes,
    },
    /// A bundle is held in full and durable.
    BundleStored {
        /// Which.
        digest: Digest,
        /// W3C `traceparent` it travelled with.
        trace: Option<String>,
    },
    /// A bundle could not be had from any peer that offered it. Said once per bundle; a new
    /// source is tried all the same.
    BundleRejected {
        /// Which.
        digest: Digest,
        /// Why.
        reason: String,
    },
    /// A notice is durable and in force.
    Noticed(Notice),
    /// A notice is no longer in effect, because the key that signed it was revoked.
    NoticeRevoked(Notice),
    /// A notice given to [`crate::Input::Notice`] was not taken.
    NoticeRefused {
        /// Its kind.
        kind: u8,
        /// Why.
        fault: Fault,
    },
    /// This node runs on a copy of another one's state directory. The shell takes a new key and
    /// starts the replica again; until then publishing is refused.
    NewKeyNeeded(Copied),
    /// Something an operator should know.
    Alarm(Alarm),
}

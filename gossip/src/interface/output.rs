//! The effects that a replica requests, as data.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::causality::vector::VersionVector;
use crate::interface::input::{Level, Token};
use crate::records::channel_names::ChannelNames;
use crate::records::directive::{ChannelRecord, Directive};
use crate::records::dropped::Dropped;
use crate::records::event::{Batch, SignedBatch};
use crate::records::evicted::{Evicted, FetchedKeys};
use crate::records::head::BundleHead;
use crate::records::header::BatchHeader;
use crate::records::keys::Displaced;
use crate::records::notice::Notice;
use crate::types::address::Address;
use crate::types::fault::Fault;
use crate::types::id::{Dot, NodeId, Peer, Stream};
use crate::types::paged::Swapped;
use crate::types::time::Time;
use crate::wire::frame::Frame;

/// An event of a batch, and an earlier one with its key that was the first for some consumers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repeat {
    /// The later event's index in its batch.
    pub index: u32,
    /// The earlier event, if it is still in the log.
    pub first: Option<Dot>,
    /// The earlier event's channel names.
    pub names: ChannelNames,
}

/// A frame's priority class, which selects the peer's send queue. Lower classes are sent first. A full queue
/// drops the frame, and anti-entropy repairs the loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Directives and heads: exempt from every byte budget.
    Directive,
    /// Membership messages: small and latency-sensitive.
    Member,
    /// Events, summaries and acknowledgements.
    Event,
    /// Bulk transfers, such as bundle content.
    Bulk,
}

/// One part of an atomic, durable write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Appends to the log.
    Batch {
        /// Position in the local log, contiguous from 0.
        position: u64,
        batch: SignedBatch,
    },
    /// Replaces a channel's register.
    Channel { name: String, record: ChannelRecord },
    /// Stores a bundle's head.
    Head(BundleHead),
    /// Stores a bundle's envelope under the bundle's digest.
    Envelope {
        digest: Digest,
        /// The envelope, verified by `OpenEnvelope`.
        bytes: Bytes,
    },
    /// Stores a blob under its digest: temporary file, fsync, rename, directory fsync.
    Blob {
        /// BLAKE3 of the content.
        digest: Digest,
        bytes: Bytes,
    },
    /// Stores a notice, replacing any notice of the same kind and name.
    Notice {
        kind: u8,
        /// The register's name within the kind.
        name: String,
        notice: Notice,
    },
    /// Truncates the log before `first`, and deletes all state of epochs below the GC horizon.
    Expire {
        /// Position of the first retained batch.
        first: u64,
        /// The oldest retained epoch.
        horizon: u32,
    },
    /// Truncates the log before `first`, but keeps the dropped batches' keys (see [`crate::DroppedKeys::of`])
    /// and each stream's last sequence number.
    Drop {
        /// Position of the first retained batch.
        first: u64,
        /// The dropped prefix of each affected stream, replacing its previous record.
        streams: Vec<Dropped>,
        /// The log's highest Lamport timestamp.
        lamport: u64,
        /// This node's current and former ids, whose idempotency keys are kept.
        own: Vec<NodeId>,
        /// The keys to delete, including [`Write::FetchedKeys`].
        displaced: Displaced,
    },
    /// Replaces the summary of a stream's evicted events. It expires with the stream's epoch.
    Evicted(Stream, Evicted),
    /// Adds the keys of events that this node never had. They expire with their stream's epoch. If they cannot be
    /// read, the whole write must fail.
    FetchedKeys(Swapped<FetchedKeys>),
    /// Replaces the record of this ephemeral node's latest events in its hosts' streams.
    Forwarded(VersionVector),
    /// Replaces the age checkpoints: log positions with their minimum ages.
    LogAges(Vec<(u64, Duration)>),
    /// Records that all of this node's events before a log position are replicated to another node.
    Replicated { before: u64 },
    /// Dead-letters local batches that no peer will accept. A subsequent write drops them from the log.
    DeadLetter { positions: Vec<u64> },
    /// Stores the age of the current epoch.
    EpochAge(Duration),
    /// Deletes an unreferenced bundle: its head, its envelope and `blobs`.
    RemoveBundle {
        digest: Digest,
        /// Blobs that no retained bundle shares.
        blobs: Vec<Digest>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Published {
    /// The event's position in the log; for a retry, that of the first attempt.
    pub dot: Dot,
    /// See [`crate::Event::id`].
    pub id: Dot,
    /// The durability level that was requested and reached.
    pub level: Level,
    /// Whether an earlier attempt with the same idempotency key had already written the event.
    pub retry: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// A field of the event exceeds its size limit. Nothing was written.
    #[error("event {subject} is {actual_bytes} bytes, limit {bytes_max}")]
    TooLarge {
        /// The name of the field.
        subject: &'static str,
        actual_bytes: usize,
        bytes_max: usize,
    },
    /// The topic is empty. Nothing was written.
    #[error("event has an empty topic")]
    EmptyTopic,
    /// The log is full of very recent or unreplicated events, which cannot be evicted. Nothing was written.
    #[error(
        "event log holds {events} events and {bytes} bytes, limits {events_max} and {bytes_max}"
    )]
    LogFull {
        events: u64,
        bytes: u64,
        /// `RetentionConfig::log_events_max`.
        events_max: u64,
        /// `RetentionConfig::log_bytes_max`.
        bytes_max: u64,
    },
    /// Too many publishes are pending. Nothing was written.
    #[error("{waiting} publishes are waiting to be written, limit {waiting_max}")]
    QueueFull {
        waiting: usize,
        /// `PublishConfig::publish_waiting_max`.
        waiting_max: usize,
    },
    /// This node's stream would exceed the stream limit. Nothing was written.
    #[error("{actual} event streams are known, limit {streams_max}")]
    StreamLimit {
        actual: usize,
        /// [`crate::STREAMS_MAX`].
        streams_max: usize,
    },
    /// The requested replica count exceeds the limit. Nothing was written.
    #[error("level replicated:{actual}, limit {count_max}")]
    LevelTooHigh {
        actual: u8,
        /// `PublishConfig::replicas_max`.
        count_max: u8,
    },
    /// The publisher has seen events that did not reach this node in time. Nothing was written.
    #[error("publisher has seen events of {streams} streams that this node has not received")]
    ContextAhead {
        /// Number of streams on which this node lags.
        streams: usize,
    },
    /// The request timed out before the event was confirmed as durable. The outcome is unknown.
    #[error("{dot} was not confirmed in time: {confirmed} of {required} other nodes")]
    Timeout {
        /// The event's id, if it was written.
        dot: Dot,
        /// Number of peers that confirmed the event.
        confirmed: u8,
        required: u8,
    },
    /// An ephemeral node found no host that accepts the event. Nothing was written.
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
    /// Another node uses this node's key. Nothing was written.
    #[error("this node is replacing its key: {cause}")]
    KeyRetired { cause: DuplicateIdentity },
}

impl PublishError {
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

/// Evidence that this node runs on a copy of another node's state directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DuplicateIdentity {
    /// A node with the same key is running and started earlier.
    #[error("another node with this key runs at {addr}")]
    Running { addr: Address },
    /// Peers have events from this boot that this process never wrote: its machine was resumed from a
    /// snapshot.
    #[error("peers know {seen}, which this run never wrote")]
    Resumed {
        /// An event that this process did not write.
        seen: Dot,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The record is inconsistent or not signed by an authorized key. Nothing was written.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The record does not supersede the current record. Nothing was written.
    #[error("generation {actual} of `{channel}` is not above generation {current}")]
    NotHigher {
        channel: String,
        /// The proposed generation.
        actual: u64,
        current: u64,
    },
    /// The channel limit is reached. Nothing was written.
    #[error("channel `{channel}` would be one more than the limit {channels_max}")]
    ChannelLimit {
        channel: String,
        /// `ContentConfig::channels_max`.
        channels_max: usize,
    },
}

/// A non-fatal condition that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Alarm {
    /// An origin signed two different batches for the same sequence number. The first is kept.
    #[error("{stream} wrote {first} and {second} at sequence {seq}; the first is kept")]
    Equivocation {
        stream: Stream,
        seq: u64,
        /// Digest of the batch that is kept.
        first: Digest,
        /// Digest of the conflicting batch.
        second: Digest,
    },
    /// A peer violated the protocol. Its message was ignored.
    #[error("peer {peer}: {fault}")]
    PeerFault { peer: Peer, fault: Fault },
    /// A new stream's events were rejected because the stream limit is reached.
    #[error("{stream} refused: {streams_max} event streams are known")]
    StreamLimit {
        stream: Stream,
        /// [`crate::STREAMS_MAX`].
        streams_max: usize,
    },
    /// The fleet has more live nodes than a node tracks.
    #[error(
        "the limit of {members_max} members is reached; further nodes are missing from status and rollouts"
    )]
    MemberLimit {
        /// `MembershipConfig::members_max`.
        members_max: usize,
    },
    /// A peer's channel record was rejected because the channel limit is reached.
    #[error("channel `{channel}` refused: {channels_max} channels are known")]
    ChannelLimit {
        channel: String,
        /// `ContentConfig::channels_max`.
        channels_max: usize,
    },
    /// The content root persistently differs from a peer's.
    #[error("content differs from {peer} for {for_ms} ms")]
    Diverged {
        peer: Peer,
        /// Duration of the divergence.
        for_ms: u64,
    },
}

/// An effect for the shell to perform. Outputs must be performed in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Sends a frame, best effort.
    Send {
        to: Peer,
        /// The address to dial if there is no connection. If `None`, the frame is dropped in that case.
        at: Option<Address>,
        frame: Frame,
        class: Class,
    },
    /// Reads these batches from the log and sends them as repair:
    /// [`crate::wire::frame::pack_events`]`(batches, true, true, None)`, class [`Class::Event`].
    SendEvents {
        to: Peer,
        /// Log positions, ascending.
        batches: Vec<u64>,
    },
    /// Reads a chunk of an envelope or blob from disk and sends it as `BlobChunk`, class [`Class::Bulk`].
    /// Sends `BlobNotFound` if the content is missing.
    SendBlob {
        to: Peer,
        /// A bundle's digest for its envelope, otherwise a blob's.
        digest: Digest,
        /// Offset in bytes.
        offset: u32,
        /// Maximum length in bytes.
        length: u32,
        /// Trace context for the frame.
        trace: Option<String>,
    },
    /// Opens and keeps a connection to a peer. A disconnect or failure is reported once; the replica retries.
    Connect {
        peer: Peer,
        /// The address to dial, unless the peer is already connected.
        addr: Address,
    },
    /// The connection is no longer needed; the shell may close it when it idles.
    Disconnect {
        peer: Peer,
    },
    /// Dials a connected peer again. [`crate::Input::Reconnected`] reports a success; a failure changes nothing.
    Redial {
        peer: Peer,
        addr: Address,
    },
    /// Dials a seed address. [`crate::Input::SeedResolved`] reports the peer's identity. Failures are not reported;
    /// the replica retries.
    DialSeed {
        addr: Address,
    },
    /// Schedules an [`crate::Input::Timer`] for no earlier than `at`. Timers are never canceled.
    Arm {
        token: Token,
        at: Time,
    },
    /// Applies and syncs `writes` atomically, then reports [`crate::Input::Persisted`]. Tickets may complete
    /// in any order. A failure is fatal: the shell stops and recovers from disk.
    Persist {
        ticket: u64,
        writes: Vec<Write>,
    },
    /// A batch is locally durable, and all its causal dependencies have been delivered.
    Delivered {
        /// Position in the local log, contiguous from 0.
        position: u64,
        batch: Arc<Batch>,
        /// The batch's metadata, without payloads.
        header: Box<BatchHeader>,
        /// For each event, whether its key was already delivered to all its recipients. Such duplicates count as
        /// delivered, but are hidden from consumers.
        suppressed: Vec<bool>,
        /// The events whose keys were in use, in order, whether or not they are suppressed.
        repeats: Vec<Repeat>,
        /// The propagated W3C `traceparent`.
        trace: Option<String>,
    },
    /// The log was truncated. See [`Write::Drop`] and [`Write::Expire`].
    Truncated {
        /// Position of the first retained batch.
        first: u64,
    },
    /// No peer retains some events that this node is missing. They count as delivered.
    Gap {
        /// The end of the gap in each stream.
        streams: Vec<Dropped>,
        /// Retained events that share a key with a skipped event, each with that event and its channel names.
        copies: Vec<(Dot, Dot, ChannelNames)>,
    },
    /// This node was isolated beyond the GC horizon, so its unreplicated events were dead-lettered. See
    /// [`Write::DeadLetter`].
    DeadLettered {
        events: u64,
    },
    /// The response to [`crate::Input::Publish`].
    Published {
        request: u64,
        result: Result<Published, PublishError>,
    },
    /// A higher directive is accepted and durable.
    ChannelChanged {
        channel: String,
        /// The channel's desired state.
        directive: Box<Directive>,
        record: ChannelRecord,
        /// The propagated W3C `traceparent`.
        trace: Option<String>,
    },
    /// A record passed to [`crate::Input::Propose`] was rejected.
    ProposalRefused {
        /// The channel's name, if it could be decoded.
        channel: String,
        /// Digest of the record's newest directive, or `None` for an empty record.
        directive: Option<Digest>,
        error: ProposeError,
    },
    /// Verifies a received envelope's digest, signatures and manifest, and responds with
    /// [`crate::Input::EnvelopeOpened`]. The envelope is persisted afterwards.
    OpenEnvelope {
        /// The expected bundle digest.
        digest: Digest,
        /// The envelope, which has the announced length.
        bytes: Bytes,
    },
    /// A bundle is complete and durable.
    BundleStored {
        digest: Digest,
        /// The propagated W3C `traceparent`.
        trace: Option<String>,
    },
    /// No peer that advertised a bundle served a valid copy. Reported once per bundle; new sources are still
    /// tried.
    BundleRejected {
        digest: Digest,
        reason: String,
    },
    /// A notice is durable and in effect.
    NoticeApplied(Notice),
    /// A notice is no longer in effect, because the key that signed it was revoked.
    NoticeRevoked(Notice),
    /// A notice passed to [`crate::Input::Notice`] was rejected.
    NoticeRefused {
        kind: u8,
        fault: Fault,
    },
    /// This node runs on a copy of another node's state directory. The shell generates a new key and restarts
    /// the replica. Publishes are rejected until then.
    NewKeyNeeded(DuplicateIdentity),
    Alarm(Alarm),
    /// Traces the outcome of a difference from a peer's records.
    Repair(Box<crate::Repair>),
}

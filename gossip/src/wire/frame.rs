//! Frames: the wire messages between two agents.
//!
//! On the wire a frame is `[u32 LE length][u8 kind][u8 flags][trace][fields]`. The length counts everything
//! after itself and is checked before anything is allocated. The kind is the variant's index in [`Body`], and
//! the fields are encoded with postcard. With [`FLAG_TRACE`] the fields come after a trace context, `[u8
//! length][text]`.
//!
//! For forward compatibility, a frame with an unknown kind or flag is skipped entirely, and unknown
//! trailing fields are ignored.
//!
//! The first frame of both sides is a [`Hello`]; it is written and consumed by the shell.
//! Everything after it goes through [`crate::Replica`].

mod codec;

use bytes::Bytes;
use cairn_merkle::{Digest, Prefix};
use serde::{Deserialize, Serialize};

use crate::causality::cursor::Cursor;
use crate::causality::vector::VersionVector;
use crate::records::directive::ChannelRecord;
use crate::records::dropped::Dropped;
use crate::records::event::{Event, SignedBatch};
use crate::records::evicted::EvictedPage;
use crate::records::head::{BundleHead, BundleRef};
use crate::records::notice::Notice;
use crate::records::status::{Missing, NodeStatus};
use crate::types::address::Address;
use crate::types::element::{Element, appended, is_default};
use crate::types::id::{Dot, FleetId, NodeId, Peer};
use crate::types::signature::Signature;
use crate::wire::changes::{Details, Packed, StatusUpdates};
use crate::wire::join_state::LogState;
use crate::wire::log_limits::LogLimits;
use crate::wire::part::Part;
use crate::wire::tree;
pub use codec::{FrameError, body_length};

/// Maximum value of a frame's length field. A longer frame is rejected unread and the connection is closed.
pub const FRAME_BYTES_MAX: usize = 64 * 1024;
/// Maximum length of a trace context (a W3C `traceparent` is 55). Longer contexts are rejected.
pub const TRACE_BYTES_MAX: usize = 64;
pub const FLAG_TRACE: u8 = 1;
/// Everything after the flags is compressed. The shell compresses such frames, and expands them before they are
/// decoded.
pub const FLAG_DEFLATED: u8 = 2;
/// The oldest supported protocol. Releases 0.8 and later speak it.
pub const PROTOCOL_MIN: u16 = 5;
/// The newest supported protocol.
pub const PROTOCOL_MAX: u16 = 5;
/// Maximum total size of the batches in one [`Body::Events`].
pub const EVENTS_BYTES_MAX: usize = 56 * 1024;
/// Maximum size of the content in one [`Body::BlobChunk`].
pub const CHUNK_BYTES_MAX: u32 = 32 * 1024;

/// One message and the trace it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// W3C `traceparent` of the originating request, propagated with events, directives and blobs.
    pub trace: Option<String>,
    pub body: Body,
}

/// The handshake, which both sides send first. Each closes the connection unless the peer is in the same
/// cluster, supports a common protocol, and proves ownership of its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The cluster: digest of its first root key.
    pub cluster: Digest,
    pub protocol_min: u16,
    pub protocol_max: u16,
    /// The sender's public key; its node id is [`NodeId::of_key`].
    pub key: [u8; 32],
    /// Signature over the connection's channel binding and the signer's side.
    pub proof: Signature,
    pub boot: u64,
    /// The sender's advertised address.
    pub addr: Address,
    /// The sender's display name.
    pub name: String,
    /// The sender's fleet, once it has one. A node that joins a fleet later
    /// repeats its handshake on every link, before it sends any of that fleet's data.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Option::is_none")]
    pub fleet: Option<FleetId>,
    /// The channels that games read from the sender, so that a node which rejects the connection can report
    /// the impact. Sent only with `fleet`.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Option::is_none")]
    pub game_channels: Option<Vec<String>>,
}

impl Hello {
    /// Returns the sender's identity, which can be trusted only after `proof` is verified.
    pub fn peer(&self) -> Peer {
        Peer { node: NodeId::of_key(&self.key), boot: self.boot }
    }

    /// Returns whether both sides support some protocol.
    pub fn has_common_protocol(&self) -> bool {
        self.protocol_max.min(PROTOCOL_MAX) >= self.protocol_min.max(PROTOCOL_MIN)
    }
}

/// A range of a version vector that fits a frame, in the compact form of [`crate::Incarnations`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VectorPage {
    /// Exclusive lower bound on the origins; `None` is unbounded.
    pub after: Option<NodeId>,
    /// Inclusive upper bound on the origins; `None` is unbounded.
    pub through: Option<NodeId>,
    /// The entries in the range. A stream that is neither listed nor implied is at 0.
    pub entries: VersionVector,
}

/// Publishes of an ephemeral node, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    /// The sender's request number for each event.
    pub requests: Vec<u64>,
    #[serde(with = "crate::types::element")]
    pub events: Vec<Event>,
    /// The causal dependencies of the events.
    pub context: Option<Cursor>,
    /// Number of nodes besides the receiver that must store the events.
    pub replicas: u8,
    pub timeout_ms: u32,
    /// The sender has no record of earlier events. It may have replaced a node that published some, so the
    /// events are ordered after the receiver's whole log.
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub is_first: bool,
}

/// The result of forwarding an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The event has reached the requested durability.
    Stored {
        dot: Dot,
        /// An earlier attempt had stored the event.
        retry: bool,
    },
    /// The event was not stored, for the given reason.
    Refused(String),
    /// The event may be stored, but was not confirmed in time.
    Unconfirmed(String),
}

/// A replicated record, sent by broadcast or anti-entropy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    Channel(ChannelRecord),
    /// A bundle that the sender holds in full.
    Bundle(BundleHead),
    /// A complete bundle that a channel references, and for which the sender has no head.
    Referenced(BundleRef),
    /// The head of a bundle that the sender retains, but may not have fetched.
    Head(BundleHead),
    Notice(Notice),
}

impl Element for Record {
    const IS_INDEPENDENT: bool = true;
    const NAME: &'static str = "record";
}

/// The state of a node that asks a peer to keep it in its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The number of attachments between the sender and a node that lacks a link which it needs.
    pub distance: u8,
    /// Whether other nodes are attached to the sender.
    pub is_relay: bool,
}

/// The message types. Append-only, since the index is the wire kind; also increment [`KINDS`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// The handshake, which the shell handles.
    Hello(Hello),
    /// A foca packet.
    Swim(Bytes),
    /// The anti-entropy heartbeat. A receiver whose digests differ starts a repair.
    Heartbeat {
        /// Content root.
        root: Digest,
        /// [`VersionVector::digest`], or [`NO_VECTOR`].
        vector: Digest,
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        state: LogState,
    },
    /// One page of the sender's durable version vector.
    Summary {
        /// The origins for which the sender requests repair. Other peers may repair the rest.
        part: Part,
        /// Content root.
        root: Digest,
        page: VectorPage,
        /// Whether the receiver should answer with its own page when the sender has more.
        reply: bool,
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        state: LogState,
    },
    /// Event batches, each [`SignedBatch`] as its origin signed it.
    Events {
        /// In stream order.
        #[serde(with = "crate::types::element")]
        batches: Vec<SignedBatch>,
        /// The batches come from anti-entropy rather than an eager push. They are acknowledged with
        /// [`Body::Durable`], and relayed only if there are few.
        repair: bool,
        /// Requests a [`Body::Durable`] once the batches are persisted.
        ack: bool,
    },
    /// A channel's register.
    Channel(ChannelRecord),
    /// Requests the summaries of trie nodes.
    TrieRequest {
        /// The receiver's root, as known to the requester.
        root: Digest,
        prefixes: Vec<Prefix>,
    },
    /// The response to [`Body::TrieRequest`].
    TrieResponse {
        /// The sender's current root. The session ends if it differs from the requested root.
        root: Digest,
        /// In request order.
        summaries: Vec<cairn_merkle::Summary>,
    },
    /// Requests the records for these trie keys.
    RecordRequest { keys: Vec<Digest> },
    /// The response to [`Body::RecordRequest`]. Records that no longer exist are omitted.
    RecordResponse {
        #[serde(with = "crate::types::element")]
        records: Vec<Record>,
    },
    /// Requests a chunk of an envelope or a blob.
    BlobRequest {
        digest: Digest,
        offset: u32,
        /// At most [`CHUNK_BYTES_MAX`].
        length: u32,
    },
    /// The response to [`Body::BlobRequest`].
    BlobChunk {
        digest: Digest,
        /// The length of the entire content.
        total: u32,
        offset: u32,
        bytes: Bytes,
    },
    /// The sender neither has the content nor is fetching it.
    BlobNotFound { digest: Digest },
    /// A cumulative acknowledgment of the listed streams. It implies nothing about other streams.
    Durable(VersionVector),
    /// A small, signed, cluster-wide register.
    Notice(Notice),
    /// The sender's wall clock. The shell handles this frame, because the core has no clock.
    Clock {
        /// Milliseconds since the Unix epoch.
        time_ms: u64,
    },
    /// The nodes that are down, with their downtime. Sent on a new connection, since the peer may never have
    /// known them. At most [`crate::records::status::STATUSES_MAX`].
    Missing(#[serde(with = "crate::types::element")] Vec<Missing>),
    /// Reports gaps: events that the receiver is missing and the sender has evicted. At most [`GAPS_MAX`]
    /// incarnations.
    Gaps {
        /// The sender's Lamport time.
        lamport: u64,
        /// The evicted prefix of each incarnation.
        #[serde(with = "crate::types::element")]
        incarnations: Vec<Dropped>,
        /// Always set: release 0.11 sends a [`Body::EvictedRequest`] only if it is.
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        has_keys: bool,
    },
    /// Plumtree graft or prune of this link in the trees of `origins`.
    GraftOrPrune {
        kind: tree::Kind,
        /// `true` to graft, `false` to prune.
        eager: bool,
        origins: Vec<NodeId>,
    },
    /// The sender has removed the receiver from its view, and stops pushing to it.
    RemovedFromView,
    /// Records that are broadcast along the tree of `origin`.
    Broadcast {
        origin: NodeId,
        #[serde(with = "crate::types::element")]
        records: Vec<Record>,
    },
    /// A directive that is broadcast as a delta against its predecessor, which the receiver probably has.
    DirectiveDelta {
        /// The proposing node, or the first bytes of the directive's digest if it is flooded.
        origin: NodeId,
        channel: String,
        /// The first bytes of the predecessor's digest.
        base: [u8; 8],
        /// A patch against the encoded, signed predecessor.
        patch: Bytes,
    },
    /// Requests a channel's full record, because the sender could not apply a delta.
    ChannelRequest { channel: String },
    /// Requests content as a patch. Answered by [`Body::Patch`] or the first [`Body::BlobChunk`].
    PatchRequest {
        digest: Digest,
        /// Content that the requester already has.
        base: Digest,
    },
    /// The response to [`Body::PatchRequest`].
    Patch { digest: Digest, patch: Bytes },
    /// Status updates that travel up the tree to the aggregator.
    StatusUpdates(StatusUpdates),
    /// A checksum over the statuses of all live nodes, for anti-entropy.
    StatusChecksum {
        sum: u64,
        /// In a large fleet, four bytes per range of boot ids, so that the response lists only ranges that
        /// differ.
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        ranges: Bytes,
    },
    /// The response to a mismatching checksum: the boot id and sequence number of each known status.
    StatusVersions(Vec<(u32, u64)>),
    /// Requests the full statuses for these boot ids.
    StatusRequest(Vec<u32>),
    /// The response to [`Body::StatusRequest`]: at most [`crate::records::status::STATUSES_MAX`].
    Status(#[serde(with = "crate::types::element")] Vec<NodeStatus>),
    /// A batch of status updates that the aggregator broadcasts. Only received: release 0.11 sends it in place of a
    /// [`Body::PackedStatusBatch`] that it queues while it dials.
    StatusBatch {
        aggregator: Peer,
        /// Sequence number within the aggregator's boot.
        number: u64,
        updates: StatusUpdates,
    },
    /// Each side's first frame after the handshake, or the reply to it. It measures the round-trip time, and
    /// resets the link's graft and prune state, since the peer may not have noticed that an earlier
    /// connection ended.
    Echo { is_reply: bool },
    /// A compact [`Body::StatusBatch`].
    PackedStatusBatch {
        aggregator: Peer,
        /// Sequence number within the aggregator's boot.
        number: u64,
        packed: Packed,
    },
    /// A [`Body::BlobRequest`] that may be answered with a [`Body::Referral`].
    ReferableRequest {
        digest: Digest,
        offset: u32,
        /// At most [`CHUNK_BYTES_MAX`].
        length: u32,
    },
    /// Redirects a blob request to a peer to which the sender has already served the blob.
    Referral { digest: Digest, peer: Peer },
    /// A query about a node's games. The shell handles it.
    Query {
        /// Correlates the reply.
        id: u64,
        /// Opaque to the replica.
        body: Bytes,
    },
    /// The response to a [`Body::Query`].
    Reply {
        id: u64,
        /// Opaque to the replica.
        body: Bytes,
    },
    /// Events that an ephemeral node forwards for publishing. A frame without events is a liveness probe.
    Forward(Forward),
    /// The outcomes of forwarded events, by request.
    Forwarded(Vec<(u64, Outcome)>),
    /// Requests the full member list, if it does not fit one membership packet.
    MembersRequest,
    /// One page of the member list.
    Members {
        /// Exclusive lower bound on the node ids; `None` is unbounded.
        after: Option<NodeId>,
        /// Inclusive upper bound on the node ids; `None` is unbounded.
        through: Option<NodeId>,
        /// The live members in that range, as foca encodes them.
        list: Bytes,
    },
    /// The patches from the previous bundle to a new one. Precedes the bundle's head along the tree.
    Delta {
        /// The new bundle.
        bundle: Digest,
        /// `(digest, base digest, patch)` for the envelope and each new blob.
        parts: Vec<(Digest, Digest, Bytes)>,
    },
    /// A status that takes effect only once its node is down.
    StatusBackup(NodeStatus),
    /// Requests the topics and keys of the evicted events after each of these dots.
    EvictedRequest(Vec<Dot>),
    /// The response to [`Body::EvictedRequest`], for as many streams as fit.
    Evicted(#[serde(with = "crate::types::element")] Vec<EvictedPage>),
    /// The sender's Lamport time, which carries its [era](crate::causality::era).
    Lamport(u64),
    /// The sender is about to stop, and has sent its last status.
    Leave,
    /// Details on their way to the aggregator or, if `is_final`, to a recipient.
    StatusDetails {
        #[serde(with = "crate::types::element")]
        all: Vec<Details>,
        is_final: bool,
    },
    /// Asks the receiver to keep the sender in its view, or with `None` ends that.
    Attach(Option<Attachment>),
    /// An indirect probe that follows attachments, or its acknowledgment on the same path back.
    RoutedProbe {
        target: Peer,
        /// The nodes between the prober, which comes first, and the receiver.
        path: Vec<Peer>,
        is_ack: bool,
    },
    /// Offers the sender to a near peer as its source of a large bundle.
    Upstream {
        bundle: Digest,
        /// Identifies the node through which the sender's region gets the bundle. The lowest wins; 0 is a holder.
        rank: u32,
    },
    /// The limits of a log that retains less than the default. Sent on a new connection and before each vector.
    SmallLog {
        limits: LogLimits,
        /// Whether the sender accepts a [`Body::SkipOffer`].
        is_skipping: bool,
    },
    /// Like [`Body::Gaps`], for events that the sender may still have but the receiver would not retain. The sender
    /// supplies their keys, and no events while the receiver is skipping.
    SkipOffer {
        /// The sender's Lamport time.
        lamport: u64,
        #[serde(with = "crate::types::element")]
        incarnations: Vec<Dropped>,
    },
    /// The sender is a restarted controller, and its sites may have different events. A joining receiver takes its
    /// join point only from a controller.
    AwaitsMembers,
    /// Requests the receiver's wall clock, or answers that request. The shell handles it.
    ClockCheck {
        /// The requester's monotonic clock, by which it bounds the delay of the answer.
        asked_ms: u64,
        /// In the answer: milliseconds since the Unix epoch.
        time_ms: Option<u64>,
    },
}

/// The vector digest of a node that is no replica, because it is reading its log or is draining. It matches no vector.
pub const NO_VECTOR: Digest = Digest([0; 32]);
/// Maximum number of incarnations in a [`Body::Gaps`], so that it fits a frame. Longer lists are split.
pub const GAPS_MAX: usize = 512;
/// Number of frame kinds in this release.
pub const KINDS: u8 = 55;
/// The metric label of each frame kind, in the order of [`Body`]. The spellings are stable: `pulse` is the
/// heartbeat, `ask` a request and `tell` a response.
pub const KIND_NAMES: [&str; KINDS as usize] = [
    "hello",
    "membership",
    "pulse",
    "summary",
    "events",
    "channel",
    "trie_ask",
    "trie_tell",
    "record_ask",
    "record_tell",
    "content_ask",
    "content",
    "content_none",
    "durable",
    "notice",
    "clock",
    "missing",
    "gone",
    "branch",
    "unfed",
    "news",
    "next",
    "channel_ask",
    "patch_ask",
    "patch",
    "status_changes",
    "status_sum",
    "status_known",
    "status_ask",
    "status",
    "status_bulletin",
    "echo",
    "status_packed",
    "content_ask_referable",
    "content_referral",
    "question",
    "reply",
    "forward",
    "forwarded",
    "members_ask",
    "members",
    "delta",
    "status_backup",
    "evicted_ask",
    "evicted",
    "lamport",
    "leave",
    "status_details",
    "attach",
    "routed_probe",
    "upstream",
    "small_log",
    "skip_offer",
    "awaits_members",
    "clock_check",
];
/// A keepalive for an idle link. Its kind is reserved, so every decoder skips it.
pub const KEEPALIVE: [u8; 6] = [2, 0, 0, 0, u8::MAX, 0];
/// The reply to a keepalive, which decoders also skip.
pub const KEEPALIVE_ACK: [u8; 6] = [2, 0, 0, 0, u8::MAX, 1];

impl Frame {
    pub fn new(body: Body) -> Frame {
        Frame { trace: None, body }
    }
}

/// Packs batches, in order, into as few [`Body::Events`] frames as the size limit allows.
pub fn pack_events(
    batches: impl IntoIterator<Item = SignedBatch>,
    repair: bool,
    ack: bool,
    trace: Option<&str>,
) -> Vec<Frame> {
    let frame = |batches| Frame {
        trace: trace.map(str::to_owned),
        body: Body::Events { batches, repair, ack },
    };
    let (mut frames, mut packed, mut packed_bytes) = (Vec::new(), Vec::new(), 0);
    for batch in batches {
        let bytes = batch.encoded_bytes_max();
        if !packed.is_empty() && packed_bytes + bytes > EVENTS_BYTES_MAX {
            frames.push(frame(std::mem::take(&mut packed)));
            packed_bytes = 0;
        }
        packed_bytes += bytes;
        packed.push(batch);
    }
    if !packed.is_empty() {
        frames.push(frame(packed));
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> Hello {
        Hello {
            cluster: Digest::of(b"c"),
            fleet: None,
            game_channels: None,
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            key: [1; 32],
            proof: Signature::default(),
            boot: 1,
            addr: "localhost:1".parse().unwrap(),
            name: String::new(),
        }
    }

    #[test]
    fn game_channels_are_appended_to_the_hello() {
        let earlier = Hello { fleet: Some(FleetId([7; 16])), ..hello() };
        let later = Hello { game_channels: Some(vec!["h/p".to_owned()]), ..earlier.clone() };
        let bytes = |hello: &Hello| postcard::to_vec(hello).unwrap();
        assert_eq!(bytes(&later), [&bytes(&earlier)[..], b"\x01\x01\x03h/p"].concat());
    }

    #[test]
    fn the_ranges_of_protocols_must_overlap() {
        let accepts = |protocol_min, protocol_max| {
            Hello { protocol_min, protocol_max, ..hello() }.has_common_protocol()
        };
        assert!(accepts(PROTOCOL_MIN, PROTOCOL_MAX + 5));
        assert!(accepts(2, 5), "releases 0.8 to 0.11");
        assert!(!accepts(2, 4), "release 0.7");
        assert!(!accepts(PROTOCOL_MAX + 1, PROTOCOL_MAX + 2));
    }
}

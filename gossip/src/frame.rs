//! Frames: the wire messages between two agents.
//!
//! On the wire a frame is `[u32 LE length][u8 kind][u8 flags][trace][fields]`. The length counts
//! everything after itself and is checked before anything is allocated. The kind is the position in
//! [`Body`], the fields are its postcard. With [`FLAG_TRACE`] the fields come after a trace
//! context, `[u8 length][text]`.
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

use crate::address::Address;
use crate::changes::{Packed, Sayings};
use crate::cursor::Cursor;
use crate::directive::ChannelRecord;
use crate::dropped::Dropped;
use crate::element::{Element, appended, is_default};
use crate::event::{Event, SignedBatch};
use crate::evicted::EvictedPage;
use crate::head::{BundleHead, BundleRef};
use crate::id::{Dot, FleetId, NodeId, Peer};
use crate::notice::Notice;
use crate::part::Part;
use crate::present::JoinState;
use crate::signature::Signature;
use crate::status::{Missing, NodeStatus};
use crate::tree;
use crate::vector::VersionVector;
pub use codec::{FrameError, body_length};

/// Most bytes that a frame's length field may announce. A longer frame is refused unread and the
/// connection is closed.
pub const FRAME_BYTES_MAX: usize = 64 * 1024;
/// Most bytes of a trace context (a W3C `traceparent` is 55). A longer one is refused.
pub const TRACE_BYTES_MAX: usize = 64;
/// The frame carries a trace context.
pub const FLAG_TRACE: u8 = 1;
/// Everything after the flags is compressed, from protocol 4 on. The shell compresses such frames, and expands
/// them before they are decoded.
pub const FLAG_DEFLATED: u8 = 2;
/// The oldest protocol that this release speaks. The first release's, 1, ended with it: its agents
/// could speak on one machine only.
pub const PROTOCOL_MIN: u16 = 2;
/// The newest protocol that this release speaks. 3 adds [`Body::PackedBulletin`] to 2; 4 adds
/// [`FLAG_DEFLATED`], and the kinds from [`Body::ReferableAsk`] on.
pub const PROTOCOL_MAX: u16 = 4;
/// Most bytes of batches that one [`Body::Events`] is packed with.
pub const EVENTS_BYTES_MAX: usize = 56 * 1024;
/// Most bytes of content in one [`Body::BlobTell`].
pub const CHUNK_BYTES_MAX: u32 = 32 * 1024;
/// Most bytes of a node's name, for people.
pub const NAME_BYTES_MAX: usize = 256;

/// One message and the trace it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// W3C `traceparent` of what caused it; travels with events, directives and blobs.
    pub trace: Option<String>,
    /// The message.
    pub body: Body,
}

/// Who speaks. Both sides begin with it; each closes the connection unless the other belongs to
/// its cluster, speaks a protocol that it speaks, and owns the key that it names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The cluster: digest of its first root key.
    pub cluster: Digest,
    /// The oldest protocol that the sender speaks.
    pub protocol_min: u16,
    /// The newest one. The highest that both know is spoken.
    pub protocol_max: u16,
    /// The sender's public key; its node id is [`NodeId::of_key`].
    pub key: [u8; 32],
    /// Over what binds this very connection and the side that signs.
    pub proof: Signature,
    /// Drawn at the sender's start.
    pub boot: u64,
    /// Where the sender can be dialled.
    pub addr: Address,
    /// The sender's name, for people; at most [`NAME_BYTES_MAX`].
    pub name: String,
    /// The sender's fleet, once it has one; agents before 0.3 send none. A node that joins a fleet later
    /// sends its hello again on every link, before anything of that fleet.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Option::is_none")]
    pub fleet: Option<FleetId>,
    /// The channels that games read from the sender, so that a node which refuses it can tell what is affected.
    /// Sent only with `fleet`, and not before 0.6.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Option::is_none")]
    pub game_channels: Option<Vec<String>>,
}

impl Hello {
    /// Who it is, once the proof was checked.
    pub fn peer(&self) -> Peer {
        Peer { node: NodeId::of_key(&self.key), boot: self.boot }
    }

    /// The highest protocol that both sides speak.
    pub fn protocol(&self) -> Option<u16> {
        let highest = self.protocol_max.min(PROTOCOL_MAX);
        (highest >= self.protocol_min.max(PROTOCOL_MIN)).then_some(highest)
    }
}

/// A run of a version vector's entries that fits a frame, in the short form of [`crate::Lives`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VectorPage {
    /// The page covers the nodes after this one; absent: from the first.
    pub after: Option<NodeId>,
    /// The page covers the nodes up to and including this one; absent: to the last.
    pub through: Option<NodeId>,
    /// The entries of these nodes' streams. A stream without one, and that none implies, is at 0.
    pub entries: VersionVector,
}

/// Publishes of an ephemeral node, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    /// The sender's number for each event.
    pub requests: Vec<u64>,
    /// The events.
    #[serde(with = "crate::element")]
    pub events: Vec<Event>,
    /// Their causal dependencies.
    pub context: Option<Cursor>,
    /// How many nodes besides the receiver must store them.
    pub replicas: u8,
    /// How long the sender waits.
    pub timeout_ms: u32,
    /// The sender has no record of earlier events. It may have replaced a node that had some, so these
    /// follow the receiver's whole log. Sent from release 0.6 on.
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub is_first: bool,
}

/// The result of forwarding an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It is as durable as was asked.
    Stored {
        /// Where.
        dot: Dot,
        /// An earlier attempt had stored it.
        retry: bool,
    },
    /// It was not stored, for this reason.
    Refused(String),
    /// It may be stored, but was not confirmed in time.
    Unconfirmed(String),
}

/// A record that a trie difference asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The register of a channel.
    Channel(ChannelRecord),
    /// A bundle that the sender holds in full.
    Bundle(BundleHead),
    /// A bundle that the sender holds in full because a channel names it; it knows no head.
    Named(BundleRef),
    /// The head of a bundle that the sender keeps, and may not hold.
    Head(BundleHead),
    /// A notice in force.
    Notice(Notice),
}

impl Element for Record {
    const IS_INDEPENDENT: bool = true;
    const WHAT: &'static str = "record";
}

/// The messages. Append-only: the position of a variant is its kind on the wire. Whoever adds one
/// raises [`KINDS`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// First on every connection; the shell's business.
    Hello(Hello),
    /// A foca packet.
    Swim(Bytes),
    /// The heartbeat of anti-entropy: two digests. Whoever sees a difference acts.
    Pulse {
        /// Content root.
        root: Digest,
        /// [`VersionVector::digest`].
        vector: Digest,
        /// Whether the sender has the events that the fleet had when it started. Sent from release 0.5 on.
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        state: JoinState,
    },
    /// What the sender has durably, one page of it.
    Summary {
        /// Of which publishers it wants the events that it lacks: others may send it the rest.
        part: Part,
        /// Content root.
        root: Digest,
        /// Part of the vector.
        page: VectorPage,
        /// Whether the receiver should answer with its own page when the sender has more.
        reply: bool,
        /// Whether the sender has the events that the fleet had when it started. Sent from release 0.5 on.
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        state: JoinState,
    },
    /// Event batches, each [`SignedBatch`] as its origin signed it.
    Events {
        /// In stream order.
        #[serde(with = "crate::element")]
        batches: Vec<SignedBatch>,
        /// Sent because the receiver lacked them, not because they are new: not relayed, and
        /// acknowledged with [`Body::Durable`].
        repair: bool,
        /// The sender wants a [`Body::Durable`] once they are.
        ack: bool,
    },
    /// A channel's register.
    Channel(ChannelRecord),
    /// Asks for the summaries of these trie nodes.
    TrieAsk {
        /// The root the asker is comparing with.
        root: Digest,
        /// Which nodes.
        prefixes: Vec<Prefix>,
    },
    /// The answer to [`Body::TrieAsk`].
    TrieTell {
        /// The root the summaries were taken from; another one than asked ends the session.
        root: Digest,
        /// In the order asked.
        summaries: Vec<cairn_merkle::Summary>,
    },
    /// Asks for the records behind these trie keys.
    RecordAsk {
        /// Which keys.
        keys: Vec<Digest>,
    },
    /// The answer to [`Body::RecordAsk`]; what is gone is left out.
    RecordTell {
        /// The records.
        #[serde(with = "crate::element")]
        records: Vec<Record>,
    },
    /// Asks for a piece of content.
    BlobAsk {
        /// Of a bundle's envelope or of a blob.
        digest: Digest,
        /// From this byte on.
        offset: u32,
        /// At most [`CHUNK_BYTES_MAX`].
        length: u32,
    },
    /// The answer to [`Body::BlobAsk`].
    BlobTell {
        /// Which content.
        digest: Digest,
        /// Its whole length.
        total: u32,
        /// Where these bytes stand.
        offset: u32,
        /// The bytes.
        bytes: Bytes,
    },
    /// The sender does not have it and is not about to.
    BlobNone {
        /// Which content.
        digest: Digest,
    },
    /// Everything of these streams up to here is durable at the sender; of others it says nothing.
    Durable(VersionVector),
    /// A notice: small, signed, of the whole cluster.
    Notice(Notice),
    /// What time it is at the sender; the shell's business, as the core has no clock.
    Clock {
        /// Milliseconds since the Unix epoch.
        time_ms: u64,
    },
    /// Who is missing, and for how long: on a new connection, for a node that never knew them. At most
    /// [`crate::status::STATUSES_MAX`].
    Missing(#[serde(with = "crate::element")] Vec<Missing>),
    /// What the receiver lacks and the sender does not hold any more: at most [`GONE_MAX`] lives.
    Gone {
        /// The highest Lamport time of what the sender knows.
        lamport: u64,
        /// Up to where, by life.
        #[serde(with = "crate::element")]
        lives: Vec<Dropped>,
        /// Whether the sender answers [`Body::EvictedAsk`]. Sent from release 0.6 on.
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        has_keys: bool,
    },
    /// Whose news the receiver should send to the sender, or leave out because others are faster.
    Branch {
        /// Of which trees.
        kind: tree::Kind,
        /// Send them, or leave them out.
        wanted: bool,
        /// Whose.
        origins: Vec<NodeId>,
    },
    /// The sender has left the receiver out of its view, and sends it no news any more.
    Unfed,
    /// Records on their way along the tree of the node that told them first.
    News {
        /// That node.
        origin: NodeId,
        /// The records.
        #[serde(with = "crate::element")]
        records: Vec<Record>,
    },
    /// The same for the directive after the one that the receiver most likely has.
    Next {
        /// The node that told it first.
        origin: NodeId,
        /// Which channel.
        channel: String,
        /// Begins the digest of the directive before it.
        before: [u8; 8],
        /// Makes the signed directive from that one.
        patch: Bytes,
    },
    /// The sender cannot follow: it wants the whole register of this channel.
    ChannelAsk {
        /// Which channel.
        channel: String,
    },
    /// Asks for content, and says from what it can be made. The answer is a [`Body::Patch`], or a
    /// [`Body::BlobTell`] with the first piece.
    PatchAsk {
        /// Which content.
        digest: Digest,
        /// What the sender has.
        base: Digest,
    },
    /// The answer to [`Body::PatchAsk`].
    Patch {
        /// Which content.
        digest: Digest,
        /// Makes it from what the receiver said it has.
        patch: Bytes,
    },
    /// What nodes say about themselves, on its way to the one that tells everybody.
    Changes(Sayings),
    /// The sum of all records of nodes that live, as the sender knows them.
    StatusSum {
        /// Of all records.
        sum: u64,
        /// In a large fleet, four bytes for each range of runs, so that the answer lists only ranges that differ.
        #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
        ranges: Bytes,
    },
    /// The answer to another sum: which runs the sender knows, by short names, and up to which record.
    StatusKnown(Vec<(u32, u64)>),
    /// Asks for the whole records of these runs.
    StatusAsk(Vec<u32>),
    /// The answer to [`Body::StatusAsk`]: at most [`crate::status::STATUSES_MAX`].
    Status(#[serde(with = "crate::element")] Vec<NodeStatus>),
    /// What nodes say about themselves, on its way to everybody: passed on as it is.
    Bulletin {
        /// Who gathered it.
        teller: Peer,
        /// Grows with every bulletin of that run.
        number: u64,
        /// What they say.
        sayings: Sayings,
    },
    /// The first frame of either side once a link stands, and its answer. It tells how far it is to the peer,
    /// and that what was agreed over an earlier connection is void: the other side may not have noticed that
    /// it ended.
    Echo {
        /// Whether it is the answer.
        is_answer: bool,
    },
    /// A [`Body::Bulletin`] in fewer bytes, from protocol 3 on.
    PackedBulletin {
        /// Who gathered it.
        teller: Peer,
        /// Grows with every bulletin of that run.
        number: u64,
        /// What they say.
        packed: Packed,
    },
    /// A [`Body::BlobAsk`] that may be answered with a [`Body::Referral`], from protocol 4 on.
    ReferableAsk {
        /// Of a blob.
        digest: Digest,
        /// From this byte on.
        offset: u32,
        /// At most [`CHUNK_BYTES_MAX`].
        length: u32,
    },
    /// The sender has given this blob to another peer, which the receiver should ask instead.
    Referral {
        /// Which content.
        digest: Digest,
        /// The peer to ask.
        peer: Peer,
    },
    /// A question about a node's games, from protocol 4 on. The shell answers it.
    Question {
        /// Returns with the reply.
        id: u64,
        /// Opaque to the replica.
        body: Bytes,
    },
    /// The answer to a [`Body::Question`].
    Reply {
        /// The question's.
        id: u64,
        /// Opaque to the replica.
        body: Bytes,
    },
    /// Events that an ephemeral node asks the receiver to publish. Without any, it asks for a sign of life.
    Forward(Forward),
    /// The outcomes of forwarded events, by request.
    Forwarded(Vec<(u64, Outcome)>),
    /// Asks for all members, if they do not fit one membership packet.
    MembersAsk,
    /// One page of the answer.
    Members {
        /// The page covers the nodes after this one; absent: from the first.
        after: Option<NodeId>,
        /// The page covers the nodes up to and including this one; absent: to the last.
        through: Option<NodeId>,
        /// The live members in that range, as foca encodes them.
        list: Bytes,
    },
    /// How a new bundle differs from the previous one. It precedes the bundle's head along the tree.
    Delta {
        /// The new bundle.
        bundle: Digest,
        /// For its envelope and its new blobs: their digest, that of a base, and the patch.
        parts: Vec<(Digest, Digest, Bytes)>,
    },
    /// A status that takes effect only once its node is down. Releases before 0.5.1 skip it.
    StatusBackup(NodeStatus),
    /// Asks for the topics and keys of the evicted events that follow these in their streams.
    EvictedAsk(Vec<Dot>),
    /// The response, for as many of them as fit.
    Evicted(#[serde(with = "crate::element")] Vec<EvictedPage>),
    /// The sender's Lamport time, which carries its [era](crate::era). Releases before 0.6 skip it.
    Lamport(u64),
}

/// Most lives in a [`Body::Gone`], so that it fits a frame. The rest follows in others.
pub const GONE_MAX: usize = 512;
/// How many kinds of frames this release knows.
pub const KINDS: u8 = 46;
/// Their names, for figures.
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
];
/// A whole frame of a kind that is never given out: everybody skips it. It says that a link is
/// wanted while there is nothing else to say.
pub const SILENCE: [u8; 6] = [2, 0, 0, 0, u8::MAX, 0];
/// The answer to it, skipped as well: whoever wants the link hears that the other side is there.
pub const HEARD: [u8; 6] = [2, 0, 0, 0, u8::MAX, 1];

impl Frame {
    /// A frame without a trace.
    pub fn new(body: Body) -> Frame {
        Frame { trace: None, body }
    }

    /// The frame to send instead to a peer whose `protocol` lacks this one.
    pub fn downgraded(&self, protocol: u16) -> Option<Frame> {
        match self.body {
            Body::PackedBulletin { teller, number, ref packed } if protocol < 3 => {
                Some(Frame::new(Body::Bulletin { teller, number, sayings: packed.unpack().ok()? }))
            }
            Body::ReferableAsk { digest, offset, length } if protocol < 4 => {
                let body = Body::BlobAsk { digest, offset, length };
                Some(Frame { trace: self.trace.clone(), body })
            }
            _ => None,
        }
    }
}

/// Packs batches into as few [`Body::Events`] as keep below the frame limit, in order.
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
    fn game_channels_follow_the_hello_of_earlier_releases() {
        let earlier = Hello { fleet: Some(FleetId([7; 16])), ..hello() };
        let later = Hello { game_channels: Some(vec!["h/p".to_owned()]), ..earlier.clone() };
        let bytes = |hello: &Hello| postcard::to_extend(hello, Vec::new()).unwrap();
        assert_eq!(bytes(&later), [&bytes(&earlier)[..], b"\x01\x01\x03h/p"].concat());
    }

    #[test]
    fn the_highest_common_protocol_is_spoken() {
        let spoken =
            |protocol_min, protocol_max| Hello { protocol_min, protocol_max, ..hello() }.protocol();
        assert_eq!(spoken(PROTOCOL_MIN, PROTOCOL_MAX + 5), Some(PROTOCOL_MAX));
        assert_eq!(spoken(1, PROTOCOL_MIN), Some(PROTOCOL_MIN));
        assert_eq!(spoken(PROTOCOL_MAX + 1, PROTOCOL_MAX + 2), None);
        assert_eq!(spoken(1, PROTOCOL_MIN - 1), None);
    }
}

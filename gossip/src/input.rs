//! The inputs of a replica.

use std::time::Duration;

use crate::member::Member;
use bytes::Bytes;
use cairn_merkle::Digest;

use crate::address::Address;
use crate::cursor::Cursor;
use crate::directive::ChannelRecord;
use crate::event::Event;
use crate::frame::Frame;
use crate::head::{BlobRef, BundleHead};
use crate::id::Peer;
use crate::notice::Notice;

/// Names one armed timer. Each is given out once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// How durable a publisher wants its event before it is told so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Fsynced at this node.
    Local,
    /// Fsynced at this node and at `count` more.
    Replicated {
        /// How many other nodes.
        count: u8,
    },
}

/// An event that a local client publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// Comes back in [`crate::Output::Published`]; below 2⁶³.
    pub request: u64,
    /// What to publish.
    pub event: Event,
    /// The event's idempotency key is unique in the fleet, so a retry may come through any ephemeral
    /// node.
    pub has_fleet_key: bool,
    /// What the publisher has seen (its cursor); the event is delivered nowhere before it. What never
    /// came here counts as lost after [`crate::Config::context_wait_max`].
    /// Absent: nothing but what this node published before.
    pub context: Option<Cursor>,
    /// How durable before it is answered.
    pub level: Level,
    /// How long the publisher waits for that; cut to [`crate::Config::publish_timeout_max`].
    pub timeout: Duration,
    /// W3C `traceparent` of the request.
    pub trace: Option<String>,
}

/// One thing that happened.
#[derive(Clone, Debug)]
pub enum Input {
    /// First of all: arms the timers and announces to the seeds.
    Start,
    /// A timer that [`crate::Output::Arm`] asked for is due.
    Timer(Token),
    /// A connection to this peer stands, whoever dialled it, and carries frames both ways. Said
    /// once, also when there are two.
    Connected {
        /// Who its hello proved it is.
        peer: Peer,
        /// Where the peer can be dialled.
        addr: Address,
    },
    /// Who answered at an address that [`crate::Output::Find`] named; maybe this node itself. A
    /// connection to anybody else stands already.
    Found {
        /// The address.
        seed: Address,
        /// Who.
        peer: Peer,
    },
    /// The last connection to a peer ended, or it could not be dialled.
    Disconnected {
        /// Who.
        peer: Peer,
    },
    /// A frame from a peer that is connected.
    Received {
        /// Who.
        from: Peer,
        /// What it sent.
        frame: Frame,
    },
    /// A local client publishes an event.
    Publish(Publish),
    /// A local client publishes several events, in order. They share a write.
    PublishAll(Vec<Publish>),
    /// The long-lived nodes to which an ephemeral node may forward its publishes. `None` if all that are alive run
    /// a release before 0.5: the node then opens a stream of its own.
    Hosts(Option<Vec<Member>>),
    /// The writes of [`crate::Output::Persist`] are on disk and synced.
    Persisted {
        /// Which.
        ticket: u64,
    },
    /// A local operator says what a channel should be: it goes to everybody along this node's tree.
    Propose {
        /// The channel's record: see [`ChannelRecord::following`].
        record: ChannelRecord,
        /// W3C `traceparent` of the request.
        trace: Option<String>,
    },
    /// The coordinator's watch says what a channel should be. The node that proposed it spreads it; should
    /// that fail, peers learn of it from this node's next pulse.
    Watched {
        /// The channel's record.
        record: ChannelRecord,
        /// W3C `traceparent` of the directive.
        trace: Option<String>,
    },
    /// A bundle was added at this node: verified, and its envelope and blobs already durable.
    BundleAdded {
        /// Announces it.
        head: BundleHead,
        /// Everything the bundle consists of beside the envelope.
        blobs: Vec<BlobRef>,
        /// W3C `traceparent` of the request.
        trace: Option<String>,
    },
    /// The coordinator stores this bundle. It is retained like one that a peer announced.
    Announced(BundleHead),
    /// Asks a member, in the view or not, whether it holds a bundle. If so it becomes a source, or counts
    /// among [`crate::Replica::copies`].
    Locate {
        /// Which bundle.
        digest: Digest,
        /// Whom to ask.
        peer: Peer,
        /// Where to dial it.
        addr: Address,
    },
    /// Fetches these retained bundles although [`crate::Config::fetch_only`] excludes them. It replaces the
    /// previous list; what has arrived stays for as long as the bundle is retained.
    Prefetch(Vec<Digest>),
    /// An envelope or a blob that was durable here is gone or damaged: it is fetched again.
    ContentLost {
        /// Which.
        digest: Digest,
    },
    /// Content that the shell has in memory anyway, such as what [`Input::BundleAdded`] is about to announce:
    /// peers that have the version before are told only what changed.
    Content {
        /// Which.
        digest: Digest,
        /// All of it, checked.
        bytes: Bytes,
    },
    /// The node is about to stop: what waits to be told is told now.
    Leaving,
    /// Sends the pending statuses along their tree now, and a backup of this node's own to every peer of its view, so
    /// that it survives if this node and the next hop crash together.
    FlushStatuses,
    /// What this node says about itself from now on, at most
    /// [`crate::status::STATUS_BYTES_MAX`] opaque bytes. Reaches every member.
    SetStatus(Bytes),
    /// Peers learned at run time, for example from a coordinator's registry: announced to like
    /// [`crate::Config::seeds`]. Replaces the peers of an earlier call; beyond
    /// [`crate::config::LEARNED_SEEDS_MAX`] the rest is ignored.
    Seeds(Vec<Address>),
    /// This node's own shell has a notice: a new epoch, new keys.
    Notice(Notice),
    /// The verifier has a new key list: channel records and kill switches are verified again.
    KeysChanged,
    /// The answer to [`crate::Output::OpenEnvelope`].
    EnvelopeOpened {
        /// Which bundle.
        digest: Digest,
        /// What it consists of beside the envelope, or why it is not to be trusted.
        result: Result<Vec<BlobRef>, String>,
    },
}

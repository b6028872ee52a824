//! The inputs of a replica.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::types::member::Member;
use bytes::Bytes;
use cairn_merkle::Digest;

use crate::causality::cursor::Cursor;
use crate::records::directive::ChannelRecord;
use crate::records::event::Event;
use crate::records::head::{BlobRef, BundleHead};
use crate::records::notice::Notice;
use crate::types::address::Address;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::Frame;

/// The unique id of an armed timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The durability that an event must reach before its publish is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Fsynced at this node.
    Local,
    /// Fsynced at this node and at `count` more.
    Replicated { count: u8 },
}

/// An event that a local client publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// Echoed in [`crate::Output::Published`]; below 2⁶³.
    pub request: u64,
    pub event: Event,
    /// The idempotency key is unique in the fleet, so any ephemeral node may handle a retry.
    pub has_fleet_key: bool,
    /// The publisher's cursor: every node delivers the event after the events that it covers. Dependencies
    /// that never arrive count as lost after `PublishConfig::context_wait_max`. If `None`, the event
    /// depends only on this node's earlier events.
    pub context: Option<Cursor>,
    pub level: Level,
    /// Timeout for reaching `level`, clamped to `PublishConfig::publish_timeout_max`.
    pub timeout: Duration,
    /// W3C `traceparent` of the request.
    pub trace: Option<String>,
}

#[derive(Clone, Debug)]
pub enum Input {
    /// Must be the first input. Arms the timers and announces to the seeds.
    Start,
    /// A timer from [`crate::Output::Arm`] has fired.
    Timer(Token),
    /// A bidirectional connection to a peer is established, whichever side dialed. Reported once, even if
    /// there are two connections.
    Connected {
        /// The identity that the handshake authenticated.
        peer: Peer,
        /// The peer's advertised address.
        addr: Address,
    },
    /// A connected peer has a further connection, whichever side dialed. Later frames are sent on that one.
    Reconnected { peer: Peer },
    /// The result of [`crate::Output::DialSeed`]. The peer is either this node itself or already connected.
    SeedResolved { seed: Address, peer: Peer },
    /// The last connection to a peer ended, or it could not be dialled.
    Disconnected { peer: Peer },
    /// A frame from a connected peer.
    Received { from: Peer, frame: Frame },
    /// A local client publishes an event.
    Publish(Publish),
    /// A local client publishes several events, in order. They share a write.
    PublishAll(Vec<Publish>),
    /// The controllers: a node that lacks links attaches to them, and an ephemeral one forwards its publishes to
    /// them.
    Hosts(Vec<Member>),
    /// The long-lived members whose logs a restarted controller must compare before it is current. The first list
    /// begins that wait, and later ones replace it; an empty one ends it. See [`crate::Replica::awaits_former_members`].
    FormerMembers(BTreeSet<NodeId>),
    /// A new consumer waits for the join point. See [`crate::Replica::start_after_wait`].
    ConsumerWaits,
    /// The node that aggregates the statuses while it is a member. Every node must name the same one.
    Aggregator(Option<NodeId>),
    /// The writes of [`crate::Output::Persist`] are on disk and synced.
    Persisted { ticket: u64 },
    /// A local operator proposes a channel record, which is broadcast along this node's tree, or flooded if it
    /// is a rollback.
    Propose {
        /// The channel's record: see [`ChannelRecord::following`].
        record: ChannelRecord,
        /// W3C `traceparent` of the request.
        trace: Option<String>,
    },
    /// The coordinator's watch delivered a channel record. The proposing node broadcasts it; if that fails,
    /// peers learn of it from this node's next heartbeat.
    Watched {
        record: ChannelRecord,
        /// W3C `traceparent` of the directive.
        trace: Option<String>,
    },
    /// A bundle was added at this node: verified, and its envelope and blobs already durable.
    BundleAdded {
        head: BundleHead,
        blobs: Vec<BlobRef>,
        /// W3C `traceparent` of the request.
        trace: Option<String>,
    },
    /// The coordinator stores this bundle. It is retained like one that a peer announced.
    Announced(BundleHead),
    /// Queries any member for a bundle. A member that has it becomes a source, or counts among
    /// [`crate::Replica::copies`].
    Locate { digest: Digest, peer: Peer, addr: Address },
    /// Fetches these retained bundles although `ContentConfig::fetch_only` excludes them. Replaces the
    /// previous list; fetched content stays for as long as its bundle is retained.
    Prefetch(Vec<Digest>),
    /// A stored envelope or blob is missing or corrupt, and must be fetched again.
    ContentLost { digest: Digest },
    /// Content that the shell already has in memory, for example before [`Input::BundleAdded`]. It is cached
    /// so that peers with the previous version can be sent a patch.
    Content {
        digest: Digest,
        /// The complete, verified content.
        bytes: Bytes,
    },
    /// A graceful stop begins. The node no longer confirms events, and hands its log over to a peer that stays; see
    /// [`crate::Replica::is_handed_over`].
    Draining,
    /// The node is about to stop: it stores which of its events are replicated, and sends its last status and a
    /// [`crate::Body::Leave`] to every connected peer.
    Leaving,
    /// The shell has not read from its peers for this long, so their silence is no sign of failure.
    Stalled(Duration),
    /// The shell has dropped a peer's events, because it cannot write them.
    EventsDropped,
    /// Sends the pending statuses now. Also backs up this node's status to every peer in the view, so that it
    /// survives if this node and the next hop crash together.
    FlushStatuses,
    /// Sets this node's status, which is gossiped to every member: at most
    /// [`crate::records::status::STATUS_BYTES_MAX`] opaque bytes.
    SetStatus(Bytes),
    /// Sets a more recent form of the status, which only the `recipients` get, on a best-effort basis. It
    /// lapses when the status changes. Every node must name the same recipients.
    SetStatusDetails { bytes: Bytes, recipients: Vec<NodeId> },
    /// The status that was just set confirms a change, so a command may be waiting for it.
    ExpediteStatus,
    /// Requests a member's status from that member, and connects to it if necessary.
    QueryStatus(NodeId),
    /// Sends this node's status to a member, and connects to it if necessary.
    SendStatus(NodeId),
    /// Peers learned at run time, for example from a coordinator's registry: announced to like
    /// [`crate::Config::seeds`]. Replaces the peers of an earlier call; beyond
    /// [`crate::config::LEARNED_SEEDS_MAX`] the rest is ignored.
    Seeds(Vec<Address>),
    /// A notice from the local shell, such as a new epoch or key list.
    Notice(Notice),
    /// The verifier has a new key list: channel records and kill switches are verified again.
    KeysChanged,
    /// The result of [`crate::Output::OpenEnvelope`].
    EnvelopeOpened {
        digest: Digest,
        /// The bundle's blobs, or the reason why verification failed.
        result: Result<Vec<BlobRef>, String>,
    },
}

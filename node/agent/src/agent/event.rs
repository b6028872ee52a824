//! Events that callers and the coordinator send to the event loop.

use cairn_control::survey::{Panel, Reply, SurveyRequest};
use cairn_types::events::Consumers;

use cairn_control::archive::identity::FleetMismatch;
use cairn_control::{Snapshot, durability};
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::admission::ChannelView;
use cairn_control::kill::Record;
use cairn_control::rollout::{Agenda, Evidence};
use cairn_coordinator::WatchEvent;
use cairn_gossip::{
    BlobRef, BundleHead, ChannelRecord, Cursor, Dot, EventKey, FleetId, NodeId, Notice,
};
use cairn_merkle::Digest;
use cairn_types::channels::Progress;
use cairn_types::keys::KeysResponse;
use cairn_types::kills::KillStatus;
use cairn_types::status::{Readiness, Status};
use tokio::sync::{mpsc, oneshot};

use super::error::{
    AddBundleError, ConsumeError, KillError, ProposeError, PublishError, RenewKeysError,
};
use super::request::{ConsumeReply, PublishEvent, Published};

use super::timer_channels::TimedChannels;

/// What arrives through the loop's bounded queue.
pub(crate) enum Event {
    /// A caller's request.
    Request(Request),
    /// News from the coordinator, for the watch with this number.
    Coordinator { watch: u64, event: WatchEvent },
    /// The result of that watch's write probe: why writes are refused, or `None`.
    Probed { watch: u64, refusal: Option<String> },
    /// Stop.
    Shutdown,
}

/// A verified bundle to store and announce.
pub(crate) struct Upload {
    pub(crate) head: BundleHead,
    pub(crate) envelope: Bytes,
    pub(crate) blobs: Vec<(Digest, Bytes)>,
    /// The fragments that are not in `blobs`.
    pub(crate) spool: Option<cairn_store::Spool>,
    pub(crate) refs: Vec<BlobRef>,
    pub(crate) trace: Option<String>,
}

/// A survey whose question has been sent.
pub(crate) struct Opened {
    pub(crate) panel: Panel,
    pub(crate) replies: mpsc::Receiver<(NodeId, Reply)>,
}

/// What a handle asks of the loop. A dropped answer means that the agent stopped.
pub(crate) enum Request {
    Publish {
        events: Vec<PublishEvent>,
        trace: Option<String>,
        reply: oneshot::Sender<Result<Vec<Published>, PublishError>>,
    },
    Consume {
        request: cairn_core::Subscription,
        reply: oneshot::Sender<ConsumeReply>,
    },
    Ack {
        name: String,
        cursor: Cursor,
        instance: Option<u64>,
        reply: oneshot::Sender<Result<(), ConsumeError>>,
    },
    Consumers {
        reply: oneshot::Sender<Consumers>,
    },
    DeleteConsumer {
        name: String,
        reply: oneshot::Sender<Result<(), ConsumeError>>,
    },
    AddBundle {
        upload: Box<Upload>,
        reply: oneshot::Sender<Result<(), AddBundleError>>,
    },
    Propose {
        record: ChannelRecord,
        channel: String,
        trace: Option<String>,
        reply: oneshot::Sender<Result<(), ProposeError>>,
    },
    Record {
        channel: String,
        reply: oneshot::Sender<Option<ChannelRecord>>,
    },
    /// One channel, or all that have a record.
    Known {
        channel: Option<String>,
        reply: oneshot::Sender<Vec<ChannelView>>,
    },
    Progress {
        channel: String,
        reply: oneshot::Sender<Progress>,
    },
    /// The record to sign now, and its key.
    Decisions {
        loaded: Vec<(String, Evidence)>,
        reply: oneshot::Sender<Option<(Arc<SecretKey>, Agenda)>>,
    },
    /// Adopts a fleet's id, unless this node has one. Answers with this node's id.
    JoinFleet {
        fleet: Option<FleetId>,
        reply: oneshot::Sender<Result<Option<FleetId>, FleetMismatch>>,
    },
    /// Why the coordinator is another fleet's, or that it is not.
    Foreign(Option<String>),
    /// Applies verified records from the archive.
    Restore {
        notices: Vec<Notice>,
        heads: Vec<BundleHead>,
        reply: oneshot::Sender<Snapshot>,
    },
    /// The result of a pass over the archive.
    Stored(durability::Event),
    /// The census from the archive; empty if it has none.
    Census(bytes::Bytes),
    /// An envelope or a fragment is not on the disk any more.
    ContentLost(Digest),
    /// The controllers whose disks make a version durable, or else how many are being asked.
    Copies {
        digest: Digest,
        reply: oneshot::Sender<Result<Vec<String>, usize>>,
    },
    EventChannel {
        channel: String,
        reply: oneshot::Sender<super::EventChannel>,
    },
    StandIn {
        reply: oneshot::Sender<bool>,
    },
    KnownKeys {
        keys: Vec<EventKey>,
        reply: oneshot::Sender<BTreeMap<EventKey, Option<Dot>>>,
    },
    Replication {
        events: Vec<Dot>,
        reply: oneshot::Sender<BTreeMap<Dot, cairn_gossip::Replication>>,
    },
    ControllerKey {
        reply: oneshot::Sender<Option<Arc<SecretKey>>>,
    },
    Event {
        dot: Dot,
        reply: oneshot::Sender<Option<cairn_gossip::Event>>,
    },
    Timed {
        reply: oneshot::Sender<TimedChannels>,
    },
    TimersHandled {
        channel: String,
        until_ms: i64,
    },
    Kill {
        record: Box<Record>,
        reply: oneshot::Sender<Result<(), KillError>>,
    },
    Receipt {
        notice: cairn_gossip::Notice,
        reply: oneshot::Sender<()>,
    },
    Kills {
        channel: Option<String>,
        reply: oneshot::Sender<Vec<KillStatus>>,
    },
    RenewKeys {
        list: Bytes,
        reply: oneshot::Sender<Result<KeysResponse, RenewKeysError>>,
    },
    /// `None` if too many surveys are open.
    Survey {
        question: SurveyRequest,
        reply: oneshot::Sender<Option<Opened>>,
    },
    Status {
        reply: oneshot::Sender<Status>,
    },
    Readiness {
        reply: oneshot::Sender<Readiness>,
    },
}

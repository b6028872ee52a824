//! Events that callers and the coordinator send to the event loop.

use cairn_control::fleet::survey::{Reply, Respondents, SurveyRequest};
use cairn_types::events::Consumers;

use cairn_control::Snapshot;
use cairn_control::archive::identity::FleetMismatch;
use cairn_control::health::durability;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::admission::ChannelView;
use cairn_control::records::kill::Record;
use cairn_control::rollout::{Agenda, Evidence, Query, Reading};
use cairn_coordinator::WatchEvent;
use cairn_gossip::{
    BlobRef, BundleHead, ChannelRecord, Cursor, Dot, EventKey, FleetId, NodeId, Notice,
};
use cairn_merkle::Digest;
use cairn_types::channels::Progress;
use cairn_types::health::Refusal;
use cairn_types::keys::KeysResponse;
use cairn_types::kills::KillStatus;
use cairn_types::status::{Readiness, Status};
use tokio::sync::{mpsc, oneshot};

use super::error::{
    AddBundleError, ConsumeError, KillError, ProposeError, PublishError, RenewKeysError,
};
use super::request::{ConsumeReply, PublishEvent, Published};

use super::timer_channels::TimerChannels;

/// A message on the loop's bounded queue.
pub(crate) enum Event {
    Request(Request),
    /// An event from the coordinator watch with id `watch`.
    Coordinator {
        watch: u64,
        event: WatchEvent,
    },
    /// The result of a watch's write probe: the reason why writes are rejected, if they are.
    Probed {
        watch: u64,
        refusal: Option<String>,
    },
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

/// A survey whose query has been sent.
pub(crate) struct OpenSurvey {
    pub(crate) respondents: Respondents,
    pub(crate) replies: mpsc::Receiver<(NodeId, Reply)>,
}

/// A request from a handle to the loop. A dropped `reply` means that the agent stopped.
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
        privilege: cairn_core::Privilege,
        reply: oneshot::Sender<Result<(), ConsumeError>>,
    },
    Consumers {
        privilege: cairn_core::Privilege,
        reply: oneshot::Sender<Consumers>,
    },
    DeleteConsumer {
        name: String,
        privilege: cairn_core::Privilege,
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
    /// Returns this node's view of one channel, or of all that have a record.
    ChannelViews {
        channel: Option<String>,
        reply: oneshot::Sender<Vec<ChannelView>>,
    },
    Progress {
        channel: String,
        reply: oneshot::Sender<Progress>,
    },
    /// Returns the leader's pending decisions, and the key to sign them with.
    Decisions {
        loaded: Vec<(String, Evidence)>,
        readings: Vec<(Query, Reading)>,
        reply: oneshot::Sender<Option<(Arc<SecretKey>, Agenda)>>,
    },
    /// Adopts a fleet id, unless this node has one. Returns this node's fleet id.
    JoinFleet {
        fleet: Option<FleetId>,
        reply: oneshot::Sender<Result<Option<FleetId>, FleetMismatch>>,
    },
    /// Reports that the coordinator belongs to another fleet, with the reason. `None` clears the condition.
    ForeignCoordinator(Option<String>),
    /// Applies verified records from the archive.
    Restore {
        notices: Vec<Notice>,
        heads: Vec<BundleHead>,
        reply: oneshot::Sender<Snapshot>,
    },
    ArchiveResult(durability::Event),
    /// The saved list of the fleet's hosts; empty if the archive has none.
    Census {
        value: bytes::Bytes,
        /// Whether this node may have created the fleet's id just now.
        has_release: bool,
    },
    /// An envelope or a fragment is missing from the disk.
    ContentLost(Digest),
    /// Returns the controllers that store a durable version, or else the number of queries sent to them.
    Copies {
        digest: Digest,
        reply: oneshot::Sender<Result<Vec<String>, usize>>,
    },
    EventChannel {
        channel: String,
        reply: oneshot::Sender<crate::agent::EventChannel>,
    },
    IsStopWitnessed {
        reply: oneshot::Sender<bool>,
    },
    IsTimerFallback {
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
    TimerChannels {
        reply: oneshot::Sender<TimerChannels>,
    },
    TimerCheckpoint {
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
    /// Starts a survey. Returns `None` if too many are open.
    Survey {
        query: SurveyRequest,
        reply: oneshot::Sender<Option<OpenSurvey>>,
    },
    /// Replies once the channel's live nodes have activated the generation.
    Activated {
        channel: String,
        generation: u64,
        reply: oneshot::Sender<()>,
    },
    Repair {
        channels: Vec<String>,
        reply: oneshot::Sender<Vec<oneshot::Receiver<cairn_types::repair::Repair>>>,
    },
    Refusal {
        refusal: Refusal,
        reply: oneshot::Sender<()>,
    },
    /// The reply also has the time by which the log is kept.
    Incidents {
        reply: oneshot::Sender<(cairn_control::health::incidents::IncidentLog, u64)>,
    },
    Status {
        reply: oneshot::Sender<Status>,
    },
    UpdateMetrics {
        reply: oneshot::Sender<()>,
    },
    Readiness {
        reply: oneshot::Sender<Readiness>,
    },
}

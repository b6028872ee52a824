//! Everything that can happen to a running agent.

use bytes::Bytes;
use cairn_coordinator::{Leadership, NodeRecord, Revision, WatchEvent};
use cairn_gossip::{BlobRef, BundleHead, ChannelRecord, Cursor, Dot, EventKey, Notice};
use cairn_merkle::Digest;
use cairn_runtime::stage::{StageError, Staged};
use cairn_store::Done;
use cairn_trust::kill::Kill;
use cairn_types::keys::KeysRenewed;
use cairn_types::kills::KillStatus;
use cairn_types::status::{Readiness, Status};
use tokio::sync::oneshot;

use super::error::{
    AddBundleError, ConsumeError, KillError, ProposeError, PublishError, RenewKeysError,
};
use super::request::{ConsumeReply, ConsumeRequest, PublishEvent, Published};
use super::rollout_status::Releases;
use super::timer_channels::TimedChannels;
use crate::link::LinkEvent;

/// One thing that happened; the loop takes them one at a time.
pub(crate) enum Event {
    /// A caller asks something.
    Request(Request),
    /// A link has news.
    Link(LinkEvent),
    /// The writer finished a group.
    Disk(Done),
    /// A bundle went through staging.
    Staged { channel: String, generation: u64, digest: Digest, result: Result<Staged, StageError> },
    /// The newest version of a rule set went through staging before a directive asked for it.
    Prepared { ruleset: String, digest: Digest, result: Result<Staged, StageError> },
    /// An envelope that a peer sent was checked.
    EnvelopeOpened { digest: Digest, result: Result<Vec<BlobRef>, String> },
    /// The coordinator has news, for a watch by its number.
    Coordinator { watch: u64, event: WatchEvent },
    /// Who was in the coordinator's registry when this node started.
    Registry(Vec<NodeRecord>),
    /// Writing a record back to the coordinator ended.
    WrittenBack { channel: String, expected: Option<Revision> },
    /// What stands at the coordinator under a channel whose value is not ours.
    CorruptAt { channel: String, revision: Revision },
    /// Who leads.
    Leadership(Leadership),
    /// A consumer was dropped.
    SessionDropped(cairn_core::SessionId),
    /// So many events are set aside now.
    SetAside(u64),
    /// Read again what may have changed on disk.
    ReadFilesAgain,
    /// Stop.
    Shutdown,
}

/// What a handle asks of the loop. A dropped answer means that the agent stopped.
pub(crate) enum Request {
    Publish {
        event: PublishEvent,
        trace: Option<String>,
        reply: oneshot::Sender<Result<Published, PublishError>>,
    },
    Consume {
        request: ConsumeRequest,
        reply: oneshot::Sender<ConsumeReply>,
    },
    Ack {
        name: String,
        cursor: Cursor,
        reply: oneshot::Sender<Result<(), ConsumeError>>,
    },
    AddBundle {
        head: Box<BundleHead>,
        envelope: Bytes,
        blobs: Vec<(Digest, Bytes)>,
        refs: Vec<BlobRef>,
        trace: Option<String>,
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
    Releases {
        reply: oneshot::Sender<Releases>,
    },
    KnownKeys {
        keys: Vec<EventKey>,
        reply: oneshot::Sender<Vec<bool>>,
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
        kill: Box<Kill>,
        signed: Notice,
        reply: oneshot::Sender<Result<(), KillError>>,
    },
    Kills {
        channel: Option<String>,
        reply: oneshot::Sender<Vec<KillStatus>>,
    },
    RenewKeys {
        list: Bytes,
        reply: oneshot::Sender<Result<KeysRenewed, RenewKeysError>>,
    },
    Status {
        reply: oneshot::Sender<Status>,
    },
    Readiness {
        reply: oneshot::Sender<Readiness>,
    },
}

//! Completions that tasks, threads and dropped handles report to the event loop.

use std::time::Duration;

use cairn_control::fleet::survey::Reply;
use cairn_control::{PortCheck, PortState};
use cairn_coordinator::{Leadership, NodeRecord, Revision};
use cairn_core::files::{Changes, Reload};
use cairn_core::{SessionId, StageFault};
use cairn_gossip::{BlobRef, Peer};
use cairn_merkle::Digest;
use cairn_runtime::stage::{StageError, Staged};
use cairn_servers::Scan;
use cairn_store::CommitResult;
use tokio::sync::oneshot;

/// The result of background work. Completions are exempt from disk backpressure; their number is bounded by
/// the work that the loop started.
pub(crate) enum Completion {
    /// The writer finished a group of writes.
    Disk(CommitResult),
    Staged {
        channel: String,
        generation: u64,
        digest: Digest,
        result: Result<Staged, StageError>,
    },
    /// Prestaging of a rule set's newest version has finished.
    Prestaged {
        ruleset: String,
        digest: Digest,
        result: Result<Staged, StageError>,
    },
    /// A step on a server's plain files has ended.
    Files {
        server: usize,
        done: FilesDone,
    },
    /// A preview has finished. `took` is its evaluation time.
    Previewed {
        requester: Requester,
        reply: Reply,
        took: Duration,
    },
    /// An envelope from a peer was verified.
    EnvelopeOpened {
        digest: Digest,
        result: Result<Vec<BlobRef>, String>,
    },
    PortChecked(PortCheck, PortState),
    /// A member has answered a handshake at its address.
    Identified(PortCheck),
    /// A graceful stop begins. It is no request, because a stalled disk keeps the loop from reading those.
    PrepareStop(oneshot::Sender<()>),
    /// The health probes for that stop have ended.
    LastProbed {
        results: Vec<(usize, bool)>,
        reply: oneshot::Sender<()>,
    },
    /// The nodes in the coordinator's registry at startup.
    Registry(Option<Vec<NodeRecord>>),
    /// Writing a record back to the coordinator has ended.
    WrittenBack {
        channel: String,
        expected: Option<Revision>,
    },
    /// The revision of a channel's corrupt value at the coordinator.
    CorruptAt {
        channel: String,
        revision: Revision,
    },
    /// A post to a webhook has ended.
    Posted {
        webhook: usize,
        response: cairn_control::health::notify::Response,
    },
    /// The files that games read must be written again.
    GamesDamaged,
    Leadership(Leadership),
    SessionDropped(SessionId),
    /// The number of dead-lettered events has changed.
    DeadLetters(u64),
    /// A request to reload keys and certificates.
    Reload,
}

/// The node that sent a survey query, which may be this node, and the query's id.
#[derive(Clone, Copy)]
pub(crate) struct Requester {
    pub(crate) peer: Peer,
    pub(crate) id: u64,
}

/// The result of a step on a server's plain files.
pub(crate) enum FilesDone {
    /// The changes that the server has yet to reload, and the remaining drift.
    Installed(Result<(Option<Changes>, Scan), StageFault>),
    Reloaded(Reload, Scan),
    Scanned(Scan),
}

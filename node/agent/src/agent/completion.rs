//! Completions that tasks, threads and dropped handles report to the event loop.

use std::path::PathBuf;
use std::time::Duration;

use cairn_control::survey::Reply;
use cairn_coordinator::{Leadership, NodeRecord, Revision};
use cairn_core::{SessionId, StageFault};
use cairn_gossip::{BlobRef, Peer};
use cairn_merkle::Digest;
use cairn_runtime::stage::{StageError, Staged};
use cairn_store::Done;

/// The loop takes these even while the disk is behind. Their number is bounded by the work that it started.
pub(crate) enum Completion {
    /// The writer finished a group of writes.
    Disk(Done),
    /// A bundle went through staging.
    Staged { channel: String, generation: u64, digest: Digest, result: Result<Staged, StageError> },
    /// The newest version of a rule set went through staging before a directive asked for it.
    Prestaged { ruleset: String, digest: Digest, result: Result<Staged, StageError> },
    /// A step on a channel's plain files has ended.
    Files { channel: String, done: FilesDone },
    /// A preview has ended, after evaluating for so long.
    Previewed { asker: Asker, reply: Reply, took: Duration },
    /// An envelope from a peer was verified.
    EnvelopeOpened { digest: Digest, result: Result<Vec<BlobRef>, String> },
    /// The nodes in the coordinator's registry when this one started.
    Registry(Option<Vec<NodeRecord>>),
    /// Writing a record back to the coordinator has ended.
    WrittenBack { channel: String, expected: Option<Revision> },
    /// The revision of a channel's value at the coordinator that is no record.
    CorruptAt { channel: String, revision: Revision },
    /// The result of the leader election.
    Leadership(Leadership),
    /// A consumer was dropped.
    SessionDropped(SessionId),
    /// The number of dead-lettered events has changed.
    SetAside(u64),
    /// Keys and certificates are to be reloaded.
    Reload,
}

/// The node that has asked a question, which may be this one, and the question's id.
#[derive(Clone, Copy)]
pub(crate) struct Asker {
    pub(crate) peer: Peer,
    pub(crate) id: u64,
}

/// The result of a step on a channel's plain files.
pub(crate) enum FilesDone {
    /// They are current. Their folder is given if the program has yet to reload it.
    Swapped(Result<Option<PathBuf>, StageFault>),
    /// The reload command has ended.
    Reloaded(Result<(), StageFault>),
}

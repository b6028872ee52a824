//! The status that the agent's core reports.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::input::StageFault;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelStatus {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The version being served.
    pub live: Option<ActivationRecord>,
    /// Activated versions, newest first. A rollback to them needs no download.
    pub kept: Vec<ActivationRecord>,
    /// The version being fetched or staged.
    pub candidate: Option<ActivationRecord>,
    /// The last candidate that failed, until a later one goes live.
    pub rejected: Option<Rejection>,
    /// Activation progress.
    pub pointers: Pointers,
}

/// A candidate that failed to stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    pub generation: u64,
    pub digest: Digest,
    pub fault: StageFault,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerStatus {
    pub name: String,

    /// Number of events on this node that the consumer has not acked, across all topics.
    pub behind_count: u64,
    /// Whether the consumer has an open session.
    pub connected: bool,
    /// Idle time, measured in node uptime.
    pub idle_ms: u64,
}

/// One version that was live on a channel of this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivationRecord {
    /// Generation of the directive that activated the version.
    pub generation: u64,
    pub digest: Digest,
    /// The human-readable version number.
    pub version: String,
}

/// The highest generation that has reached each step, 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pointers {
    /// The directive was received.
    pub heard: u64,
    /// The manifest was fetched.
    pub fetched: u64,
    /// The manifest's signature is valid.
    pub verified: u64,
    /// The bundle is complete and durable.
    pub stored: u64,
    /// The image and modules are built and smoke-tested.
    pub staged: u64,
    /// The version is being served.
    pub active: u64,
}

impl Pointers {
    /// Asserts the step order. Callers advance a pointer only after those of all earlier steps.
    pub(crate) fn assert_ordered(&self) {
        assert!(
            self.active <= self.staged
                && self.staged <= self.stored
                && self.stored <= self.verified
                && self.verified <= self.fetched
                && self.fetched <= self.heard,
            "activation steps out of order: {self:?}"
        );
    }
}

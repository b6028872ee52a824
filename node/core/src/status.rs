//! The status that the agent's core reports.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::input::StageFault;

/// Where a channel is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelStatus {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// What serves.
    pub live: Option<ActivationRecord>,
    /// What went live, newest first: going back to one of these needs no download.
    pub kept: Vec<ActivationRecord>,
    /// What is on its way.
    pub candidate: Option<ActivationRecord>,
    /// The last candidate that failed, until a later one goes live.
    pub rejected: Option<Rejection>,
    /// How far which generation has come.
    pub pointers: Pointers,
}

/// A candidate that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// Of which directive.
    pub generation: u64,
    /// Which bundle.
    pub digest: Digest,
    /// Why.
    pub fault: StageFault,
}

/// Where a consumer is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerStatus {
    /// Its name.
    pub name: String,

    /// Events delivered at this node that it has not acked, whatever their topics.
    pub behind_count: u64,
    /// Whether it has a session here.
    pub connected: bool,
    /// For how much of this node's running time it has been unused.
    pub idle_ms: u64,
}

/// One version that was live on a channel of this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivationRecord {
    /// Generation of the directive that asked for it.
    pub generation: u64,
    /// The bundle.
    pub digest: Digest,
    /// Its version, for people.
    pub version: String,
}

/// The highest generation that has reached each step, 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pointers {
    /// Its directive is here.
    pub heard: u64,
    /// Its manifest is here.
    pub fetched: u64,
    /// The manifest's signature holds.
    pub verified: u64,
    /// Everything it names is here and durable.
    pub stored: u64,
    /// Image and modules are built and tried.
    pub staged: u64,
    /// It serves.
    pub active: u64,
}

impl Pointers {
    /// Every caller upholds this by raising a pointer only together with those before it.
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

//! Conditions that block a rollout or a rollback.

use serde::{Deserialize, Serialize};

use crate::health::Code;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blocker {
    pub kind: BlockerKind,
    /// The affected channel; absent if all are affected.
    pub channel: Option<String>,
    pub cause: String,
    pub fix: String,
    /// The version whose content is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BlockerKind {
    /// This agent, or the peers that watch the coordinator on its behalf, cannot reach the coordinator.
    CoordinatorUnreachable,
    /// The coordinator answers, but refuses writes.
    CoordinatorReadOnly,
    /// A rollout's step has exceeded its progress deadline.
    RolloutStalled,
    /// No live agent has a `controller.key` that the key list authorises.
    NoControllerKey,
    /// The key list no longer authorises a channel's record.
    RevokedRecord,
    /// A node serves a higher generation than the channel's record has.
    GenerationAhead,
    /// This node's TLS certificate is near its expiry, or past it.
    CertificateExpiring,
    /// No node supplies the content of a channel's version, or of its rollback target.
    ContentMissing,
    /// The etcd prefix in this controller's settings, or every game host of a channel, belongs to another fleet.
    ForeignFleet,
    /// A value from a newer agent.
    #[serde(other)]
    Unknown,
}

impl BlockerKind {
    /// Every known kind, with its name in JSON and in metrics.
    pub const ALL: [(BlockerKind, &str); 9] = [
        (BlockerKind::CoordinatorUnreachable, "coordinator_unreachable"),
        (BlockerKind::CoordinatorReadOnly, "coordinator_read_only"),
        (BlockerKind::RolloutStalled, "rollout_stalled"),
        (BlockerKind::NoControllerKey, "no_controller_key"),
        (BlockerKind::RevokedRecord, "revoked_record"),
        (BlockerKind::GenerationAhead, "generation_ahead"),
        (BlockerKind::CertificateExpiring, "certificate_expiring"),
        (BlockerKind::ContentMissing, "content_missing"),
        (BlockerKind::ForeignFleet, "foreign_fleet"),
    ];

    /// Returns the code of the blocker's finding, which has the same name.
    pub fn code(self) -> Option<Code> {
        let (_, name) = BlockerKind::ALL.into_iter().find(|(kind, _)| *kind == self)?;
        Code::ALL.iter().copied().find(|code| code.name() == name)
    }
}

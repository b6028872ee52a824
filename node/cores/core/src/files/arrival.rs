//! Classification of incoming versions.

use cairn_gossip::{ChannelRecord, Directive};
use cairn_merkle::Digest;

use crate::status::ActivationRecord;

/// The reason that a version is activated, which determines how strictly its files are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// A new version. The check must accept it.
    Release,
    /// The version that the channel had when this node was created. The check must accept it, but it is not refused for
    /// a setting of the host that exposes its files.
    Start,
    /// A version that the channel had before, and this node has not served. It is still checked, because every node may
    /// have rejected that version, but a check that cannot run does not block it.
    Rollback,
    /// This node has served the version, so it is not checked.
    AlreadyServed,
}

impl Arrival {
    /// Classifies `digest`, given the channel's record and the versions that this node has served (`kept`).
    /// `created_ms` is the wall time of the node's first start, so that a restart admits no version that it has rejected.
    #[must_use]
    pub fn of(
        digest: Digest,
        record: Option<&ChannelRecord>,
        kept: &[ActivationRecord],
        created_ms: u64,
    ) -> Arrival {
        if kept.iter().any(|kept| kept.digest == digest) {
            return Arrival::AlreadyServed;
        }
        let chain = record.iter().flat_map(|record| &record.chain);
        let directives =
            Vec::from_iter(chain.filter_map(|signed| Directive::decode(&signed.body).ok()));
        let was_live =
            directives.iter().any(|one| one.prior.iter().any(|earlier| earlier.digest == digest));
        let is_rollback = record.is_some_and(|record| record.kind_of(digest).is_rollback());
        // Only the time tells a new host from one that has waited for the channel's first release. Clock skew
        // decides no more than whether an exposure is refused or reported.
        let predates = |one: &Directive| one.target.digest == digest && one.time_ms < created_ms;
        if was_live || is_rollback {
            Arrival::Rollback
        } else if kept.is_empty() && directives.iter().any(predates) {
            Arrival::Start
        } else {
            Arrival::Release
        }
    }
}

/// Returns whether a node that serves `live` gets `digest` by a rollback. That includes a canary that returns
/// to the baseline because another rollout has replaced its own.
#[must_use]
pub fn is_rollback(live: Digest, digest: Digest, record: Option<&ChannelRecord>) -> bool {
    record.is_some_and(|record| {
        record.kind_of(digest).is_rollback() || leaves_canary(live, digest, record)
    })
}

/// Returns whether `digest` is the running rollout's baseline, and `live` is outside the channel's line.
fn leaves_canary(live: Digest, digest: Digest, record: &ChannelRecord) -> bool {
    let newest = record.newest().and_then(|newest| Directive::decode(&newest.body).ok());
    newest.is_some_and(|newest| {
        newest.rollout.as_ref().is_some_and(|rollout| rollout.baseline.digest == digest)
            && newest.line().iter().all(|earlier| earlier.digest != live)
    })
}

//! Classification of incoming versions.

use cairn_gossip::directive::ROLLBACK;
use cairn_gossip::{ChannelRecord, Directive};
use cairn_merkle::Digest;

use crate::status::ActivationRecord;

/// The reason that a version is activated, which determines how strictly its files are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// A new version. The check must accept it.
    Release,
    /// A rollback to a version that this node has not served. It is still checked, because every node may
    /// have rejected that version, but a check that cannot run does not block it.
    Rollback,
    /// This node has served the version, so it is not checked.
    AlreadyServed,
}

impl Arrival {
    /// Classifies `digest`, given the channel's record and the versions that this node has served (`kept`).
    #[must_use]
    pub fn of(
        digest: Digest,
        record: Option<&ChannelRecord>,
        kept: &[ActivationRecord],
    ) -> Arrival {
        if kept.iter().any(|kept| kept.digest == digest) {
            return Arrival::AlreadyServed;
        }
        let chain = record.iter().flat_map(|record| &record.chain);
        let mut directives = chain.filter_map(|signed| Directive::decode(&signed.body).ok());
        let is_rollback = directives.any(|one| {
            (one.writer == ROLLBACK && one.target.digest == digest)
                || one.prior.iter().any(|earlier| earlier.digest == digest)
        });
        if is_rollback { Arrival::Rollback } else { Arrival::Release }
    }
}

/// Returns whether replacing the version `live` is a rollback. Releasing an earlier version again is not one:
/// that keeps `live` in the rollback history.
#[must_use]
pub fn is_rollback(arrival: Arrival, live: Option<Digest>, directive: Option<&Directive>) -> bool {
    let is_abandoned = |(live, directive): (Digest, &Directive)| {
        directive.writer == ROLLBACK
            || directive.line().iter().all(|earlier| earlier.digest != live)
    };
    arrival != Arrival::Release && live.zip(directive).is_some_and(is_abandoned)
}

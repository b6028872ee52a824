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

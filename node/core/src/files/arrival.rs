//! Why a version comes to a node, which decides how strictly its files are checked.

use cairn_gossip::directive::ROLLBACK;
use cairn_gossip::{ChannelRecord, Directive};
use cairn_merkle::Digest;

use crate::status::ActivationRecord;

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// A new version. The check must accept it.
    Release,
    /// The channel goes back to a version that this node has not served. A broken check must not prevent
    /// that, but a working one still counts: every node may have rejected that version.
    Rollback,
    /// This node has served the version, so it is not checked.
    Return,
}

impl Arrival {
    /// The arrival of `digest` on a channel with this record, on a node that has served the `kept` versions.
    #[must_use]
    pub fn of(
        digest: Digest,
        record: Option<&ChannelRecord>,
        kept: &[ActivationRecord],
    ) -> Arrival {
        if kept.iter().any(|kept| kept.digest == digest) {
            return Arrival::Return;
        }
        let chain = record.iter().flat_map(|record| &record.chain);
        let mut directives = chain.filter_map(|signed| Directive::decode(&signed.body).ok());
        let goes_back = directives.any(|one| {
            (one.writer == ROLLBACK && one.target.digest == digest)
                || one.prior.iter().any(|earlier| earlier.digest == digest)
        });
        if goes_back { Arrival::Rollback } else { Arrival::Release }
    }
}

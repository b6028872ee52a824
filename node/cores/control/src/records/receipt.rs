//! Receipts: the fleet's record of which rollbacks were reported as done.
//!
//! A retry and a second rollback can have the same command line. To distinguish them, a command sends a
//! receipt after it reports success. If the receipt is lost, the next identical command counts as a retry and
//! changes nothing, which fails safe.
//!
//! A receipt is a notice, not a directive, so it takes no generation and needs no coordinator. Each key has its own
//! register for each channel, and so cannot affect the rollbacks of another key.

use bytes::Bytes;
use cairn_gossip::directive::Unreported;
use cairn_gossip::notice::Signed;
use cairn_gossip::{ChannelRecord, Directive, Fault, Notice, NoticeInfo, Replica};
use cairn_merkle::{Digest, decode};
use cairn_types::channels::{Channel, Rollback};
use serde::{Deserialize, Serialize};

const FORMAT: u8 = 1;
const DOCUMENT: &str = "receipt";
/// Maximum size of a receipt's notice.
pub const BYTES_MAX: usize = 1_024;
/// Maximum number of unreported rollbacks that a directive carries forward. A receipt for those of a whole
/// chain fits [`BYTES_MAX`].
const UNREPORTED_MAX: usize = 4;

/// One key's reported rollbacks on one channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// A receipt with a higher order replaces this one.
    pub order: u64,
    /// The digests of the rollbacks' directives that are still in the channel's record.
    pub directives: Vec<Digest>,
}

impl Receipt {
    /// Encodes the receipt as a notice, signed with `sign`.
    pub fn notice(&self, sign: impl FnOnce(Bytes) -> Signed) -> Notice {
        // Serialising these types into memory cannot fail.
        let signed =
            sign(postcard::serialize_with_flavor(self, vec![FORMAT]).unwrap_or_default().into());
        let body = postcard::to_vec(&signed).unwrap_or_default().into();
        Notice { kind: Notice::RECEIPT, body }
    }

    /// Reads a notice without verifying it, and skips the fields of later releases.
    pub(crate) fn decode(notice: &Notice) -> Result<(Receipt, Signed), Fault> {
        if notice.body.len() > BYTES_MAX {
            let (actual, max) = (notice.body.len() as u64, BYTES_MAX as u64);
            return Err(Fault::OverLimit { subject: "receipt bytes", actual, max });
        }
        let malformed = |error| Fault::malformed(DOCUMENT, &error);
        let signed: Signed = decode::from_bytes(&notice.body).map_err(malformed)?;
        match decode::take_from_bytes::<(u8, Receipt)>(&signed.body).map_err(malformed)?.0 {
            (FORMAT, receipt) => Ok((receipt, signed)),
            (other, _) => Err(Fault::UnknownFormat {
                subject: DOCUMENT,
                actual: other.into(),
                supported: FORMAT.into(),
            }),
        }
    }

    pub(crate) fn notice_info(&self, key: &[u8; 32]) -> NoticeInfo {
        NoticeInfo { name: register_name(&self.channel, key), order: self.order, epoch: None }
    }
}

fn register_name(channel: &str, key: &[u8; 32]) -> String {
    Digest::derive("cairn 2026 receipt register v1", &[key, channel.as_bytes()]).to_string()
}

/// Returns the rollbacks in a channel's record that expect a receipt, newest first.
pub(crate) fn rollbacks(replica: &Replica, channel: &str) -> Vec<Rollback> {
    rollbacks_with(replica.channel(channel), |key| {
        Some(
            Receipt::decode(replica.notice(Notice::RECEIPT, &register_name(channel, key))?).ok()?.0,
        )
    })
}

/// Like [`rollbacks`], with the receipts that `receipt_of` finds for a key.
pub(crate) fn rollbacks_with(
    record: Option<&ChannelRecord>,
    receipt_of: impl Fn(&[u8; 32]) -> Option<Receipt>,
) -> Vec<Rollback> {
    let chain = record.into_iter().flat_map(|record| &record.chain);
    let chain: Vec<_> =
        chain.filter_map(|signed| Some((signed, Directive::decode(&signed.body).ok()?))).collect();
    let Some((_, newest)) = chain.first() else { return Vec::new() };
    let mut rollbacks: Vec<Rollback> = Vec::new();
    for (signed, directive) in &chain {
        let plan = directive.plan.as_deref();
        let planned = plan.and_then(|plan| Directive::decode(&plan.body).ok());
        let (signed, change) = plan.zip(planned.as_ref()).unwrap_or((signed, directive));
        let is_further_back =
            change.line().contains(&newest.target) && !newest.line().contains(&change.target);
        let own = change.lineage.expects_receipt.then(|| Unreported {
            directive: signed.digest(),
            key: Digest(signed.key),
            actor: change.actor.clone(),
            reason: change.reason.clone(),
        });
        let carried = change.lineage.unreported.iter().take(UNREPORTED_MAX).cloned();
        for Unreported { directive, key, actor, reason } in own.into_iter().chain(carried) {
            if rollbacks.iter().any(|known| known.directive == directive) {
                continue;
            }
            let receipt = receipt_of(&key.0);
            rollbacks.push(Rollback {
                directive,
                key,
                actor,
                reason,
                in_effect: newest.target == change.target || is_further_back,
                reported: receipt.as_ref().is_some_and(|one| one.directives.contains(&directive)),
                receipt_order: receipt.map_or(0, |one| one.order),
            });
        }
    }
    rollbacks
}

/// Returns the rollbacks that the channel's next directive carries forward, unless it is a release.
pub(crate) fn unreported(current: &Channel) -> Vec<Unreported> {
    let open = current.rollbacks.iter().filter(|one| one.in_effect && !one.reported).cloned();
    open.take(UNREPORTED_MAX)
        .map(|Rollback { directive, key, actor, reason, .. }| Unreported {
            directive,
            key,
            actor,
            reason,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use cairn_gossip::Signature;

    use super::*;

    #[test]
    fn format_1_is_stable() {
        let directives = vec![Digest([3; 32])];
        let receipt = Receipt { channel: "hunt/prod".into(), order: 300, directives };
        let encoded =
            receipt.notice(|body| Signed { body, key: [1; 32], signature: Signature([2; 64]) });
        let body = crate::golden::golden("receipt.bin", &encoded.body).into();
        assert_eq!(
            (encoded.kind, Receipt::decode(&Notice { kind: 5, body }).unwrap().0),
            (5, receipt)
        );
    }
}

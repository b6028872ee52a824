//! Receipts: a 0.11 CLI's record of which rollbacks it has reported as done.
//!
//! That CLI takes an identical command for a retry until the fleet has the receipt, and then for a second rollback.
//! This release only stores receipts and reports them.
//!
//! A receipt is a notice. Each key has its own register for each channel, and so cannot affect the rollbacks of another key.

use cairn_gossip::notice::Signed;
use cairn_gossip::{Fault, Notice, NoticeInfo, Replica};
use cairn_merkle::{Digest, decode};
use cairn_types::channels::Rollback;
use serde::Deserialize;

const FORMAT: u8 = 1;
const DOCUMENT: &str = "receipt";
/// Maximum size of a receipt's notice.
pub const BYTES_MAX: usize = 1_024;

/// One key's reported rollbacks on one channel.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Receipt {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// A receipt with a higher order replaces this one.
    pub order: u64,
    /// The digests of the rollbacks' directives that are still in the channel's record.
    pub directives: Vec<Digest>,
}

impl Receipt {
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

/// Returns the rollbacks in a channel's record, with their receipts.
pub(crate) fn rollbacks(replica: &Replica, channel: &str) -> Vec<Rollback> {
    let mut rollbacks = super::rollbacks::list(replica.channel(channel));
    for rollback in &mut rollbacks {
        let notice = replica.notice(Notice::RECEIPT, &register_name(channel, &rollback.key.0));
        if let Some(Ok((receipt, _))) = notice.map(Receipt::decode) {
            rollback.reported = receipt.directives.contains(&rollback.directive);
            rollback.receipt_order = receipt.order;
        }
    }
    rollbacks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_readable() {
        let body = bytes::Bytes::from_static(include_bytes!("../golden/receipt.bin"));
        let directives = vec![Digest([3; 32])];
        let receipt = Receipt { channel: "hunt/prod".into(), order: 300, directives };
        let (decoded, _) = Receipt::decode(&Notice { kind: Notice::RECEIPT, body }).unwrap();
        assert_eq!((Notice::RECEIPT, decoded), (5, receipt));
    }
}

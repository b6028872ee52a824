//! Signing the receipt of a rollback.

use cairn_bundle::key::SecretKey;
use cairn_control::records::receipt::Receipt;
use cairn_gossip::notice::Signed;
use cairn_gossip::{Notice, Signature};

use crate::identity::RECEIPT_DOMAIN;

/// Signs a receipt with the key that signed its rollbacks.
pub fn sign(receipt: &Receipt, key: &SecretKey) -> Notice {
    receipt.notice(|body| {
        let signature = Signature(key.sign(RECEIPT_DOMAIN, &body).bytes);
        Signed { body, key: key.public().to_bytes(), signature }
    })
}

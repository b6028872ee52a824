//! Fake signing and verification.

use cairn_gossip::notice::Signed;
use cairn_gossip::{
    Batch, BundleHead, Directive, Epoch, Fault, NodeId, Notice, NoticeInfo, Sign, Signature,
    SignedBatch, SignedDirective, Verify,
};
use cairn_merkle::Digest;

/// Uses a plain hash as the signature, which suffices to test that the core verifies.
#[derive(Clone)]
pub(crate) struct Keys(pub [u8; 32]);

pub(crate) fn sign(key: &[u8; 32], body: &[u8]) -> Signature {
    let half = Digest::derive("cairn test signature", &[key, body]).0;
    let mut both = [0; 64];
    both[..32].copy_from_slice(&half);
    both[32..].copy_from_slice(&half);
    Signature(both)
}

/// Signs a notice. Every kind carries an epoch, whose number is the notice's order.
pub(crate) fn notice(kind: u8, epoch: Epoch) -> Notice {
    let (key, body) = ([9; 32], postcard::to_vec(&epoch).unwrap());
    let signed = Signed { signature: sign(&key, &body), key, body: body.into() };
    Notice { kind, body: postcard::to_vec(&signed).unwrap().into() }
}

impl Sign for Keys {
    fn key(&self) -> [u8; 32] {
        self.0
    }

    fn batch(&self, body: &[u8]) -> Signature {
        sign(&self.0, body)
    }
}

impl Verify for Keys {
    fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault> {
        check("directive", &signed.key, &signed.body, signed.signature)?;
        Directive::decode(&signed.body)
    }

    fn head(&self, head: &BundleHead) -> Result<(), Fault> {
        check("head", &head.key, &head.signed_bytes(), head.signature)
    }

    fn batch(&self, signed: &SignedBatch) -> Result<Batch, Fault> {
        check("batch", &signed.key, &signed.body, signed.signature)?;
        let batch = signed.batch()?;
        if NodeId::of_key(&signed.key) != batch.stream.origin {
            return Err(Fault::WrongOrigin { stream: batch.stream });
        }
        Ok(batch)
    }

    fn notice(&self, notice: &Notice) -> Result<NoticeInfo, Fault> {
        let malformed = |error| Fault::malformed("notice", &error);
        let signed: Signed = postcard::from_bytes(&notice.body).map_err(malformed)?;
        check("notice", &signed.key, &signed.body, signed.signature)?;
        let epoch: Epoch = postcard::from_bytes(&signed.body).map_err(malformed)?;
        let (name, order) = (String::new(), u64::from(epoch.number));
        Ok(NoticeInfo { name, order, epoch: (notice.kind == Notice::EPOCH).then_some(epoch) })
    }
}

fn check(
    subject: &'static str,
    key: &[u8; 32],
    body: &[u8],
    signature: Signature,
) -> Result<(), Fault> {
    if sign(key, body) == signature { Ok(()) } else { Err(Fault::BadSignature { subject }) }
}

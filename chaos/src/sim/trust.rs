//! Simulated signatures: a keyed hash, a thousand times cheaper than ed25519.

use bytes::Bytes;
use cairn_gossip::notice::Signed;
use cairn_gossip::{
    Batch, BundleHead, Directive, Epoch, Fault, NodeId, Notice, NoticeInfo, Sign, Signature,
    SignedBatch, SignedDirective, Verify,
};
use cairn_merkle::Digest;
use serde::Serialize;

use super::rng::mix;
use super::trace::hash_bytes;

/// The one key that may write directives, heads and epochs.
pub(crate) const OPERATOR: [u8; 32] = [0x0e; 32];

/// Derives the `count`-th node key of a run.
pub(crate) fn node_key(seed: u64, count: u32) -> [u8; 32] {
    Digest::derive("cairn 2026 simulated node", &[&seed.to_le_bytes(), &count.to_le_bytes()]).0
}

pub(crate) fn sign(key: &[u8; 32], body: &[u8]) -> Signature {
    let mut word = hash_bytes(key) ^ mix(hash_bytes(body));
    let mut bytes = [0; 64];
    for part in bytes.as_chunks_mut::<8>().0 {
        word = mix(word);
        *part = word.to_le_bytes();
    }
    Signature(bytes)
}

pub(crate) fn sign_epoch(next: Epoch) -> Notice {
    sign_notice(Notice::EPOCH, &next)
}

/// Signs a kill record that disables or re-enables a rule.
pub(crate) fn sign_kill(rule: &str, order: u64, off: bool) -> Notice {
    sign_notice(Notice::KILL, &(rule, order, off))
}

fn sign_notice(kind: u8, content: &impl Serialize) -> Notice {
    let body = Bytes::from(postcard::to_vec(content).unwrap_or_default());
    let signature = sign(&OPERATOR, &signed_bytes(kind, &body));
    let signed = Signed { signature, key: OPERATOR, body };
    let body = Bytes::from(postcard::to_vec(&signed).unwrap_or_default());
    Notice { kind, body }
}

/// Returns the bytes to sign for a notice, domain-separated by kind.
fn signed_bytes(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind], body].concat()
}

/// Decodes a kill notice: the rule, the record's order, and whether the rule is disabled.
pub(crate) fn read_kill(notice: &Notice) -> Option<(String, (u64, bool))> {
    let body = (notice.kind == Notice::KILL).then_some(&notice.body)?;
    let signed: Signed = postcard::from_bytes(body).ok()?;
    let (rule, order, off) = postcard::from_bytes(&signed.body).ok()?;
    Some((rule, (order, off)))
}

pub(crate) struct Signer(pub(crate) [u8; 32]);

impl Sign for Signer {
    fn key(&self) -> [u8; 32] {
        self.0
    }

    fn batch(&self, body: &[u8]) -> Signature {
        sign(&self.0, body)
    }
}

/// Verifies [`sign`] signatures, and trusts the [`OPERATOR`] key.
pub(crate) struct Verifier;

impl Verify for Verifier {
    fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault> {
        verify_operator("directive", &signed.key, &signed.body, &signed.signature)?;
        Directive::decode(&signed.body)
    }

    fn head(&self, head: &BundleHead) -> Result<(), Fault> {
        verify_operator("head", &head.key, &head.signed_bytes(), &head.signature)
    }

    fn batch(&self, signed: &SignedBatch) -> Result<Batch, Fault> {
        if sign(&signed.key, &signed.body) != signed.signature {
            return Err(Fault::BadSignature { subject: "batch" });
        }
        let batch = signed.batch()?;
        if NodeId::of_key(&signed.key) != batch.stream.origin {
            return Err(Fault::WrongOrigin { stream: batch.stream });
        }
        Ok(batch)
    }

    fn notice(&self, notice: &Notice) -> Result<NoticeInfo, Fault> {
        let malformed = |error| Fault::malformed("notice", &error);
        let signed: Signed = postcard::from_bytes(&notice.body).map_err(malformed)?;
        verify_operator(
            "notice",
            &signed.key,
            &signed_bytes(notice.kind, &signed.body),
            &signed.signature,
        )?;
        if let Some((name, (order, _))) = read_kill(notice) {
            return Ok(NoticeInfo { name, order, epoch: None });
        }
        let epoch: Epoch = postcard::from_bytes(&signed.body).map_err(malformed)?;
        Ok(NoticeInfo { name: String::new(), order: u64::from(epoch.number), epoch: Some(epoch) })
    }
}

fn verify_operator(
    subject: &'static str,
    key: &[u8; 32],
    body: &[u8],
    signature: &Signature,
) -> Result<(), Fault> {
    if *key != OPERATOR {
        return Err(Fault::KeyNotAllowed {
            subject,
            reason: "not the simulated operator".to_owned(),
        });
    }
    if sign(key, body) != *signature {
        return Err(Fault::BadSignature { subject });
    }
    Ok(())
}

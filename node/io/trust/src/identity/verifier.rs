//! Signature verification against the current key list, and which role may sign each kind of record.

use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use cairn_bundle::bundle_error::BundleError;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::key::{self, PublicKey};
use cairn_bundle::manifest::Manifest;
use cairn_bundle::trust::{
    Keyring, Refusal, Role, SignedKeyList, Succession, TrustError, place, succession,
};
use cairn_control::records::authority::{self, Document, Keys};
use cairn_control::records::kill::Register;
use cairn_gossip::{
    Batch, BundleHead, Directive, Epoch, Fault, NodeId, Notice, NoticeInfo, Signature, SignedBatch,
    SignedDirective, Verify, notice,
};
use cairn_merkle::{Digest, decode};
use cairn_types::keys::KeyListOutcome;
use cairn_types::signers::{KeyNames, Signer};

use super::signature_cache::{self, SignatureCache};
use super::{
    BATCH_DOMAIN, BATCH_DOMAIN_1, DIRECTIVE_DOMAIN, EPOCH_DOMAIN, EPOCHS_KEPT, HEAD_DOMAIN,
    KILL_DOMAIN, POLICY_DOMAIN, RECEIPT_DOMAIN,
};

/// Verifies signatures against the current key list. Clones share the list and see updates immediately.
/// Reading the list is lock-free.
#[derive(Clone)]
pub struct Verifier {
    keyring: Arc<ArcSwap<Keyring>>,
    /// The reason why a key list from another root was last rejected. Cleared by a new or current valid list.
    rejection: Arc<ArcSwapOption<String>>,
    cache: Arc<SignatureCache>,
    /// Whether revoked keys are accepted: see [`Verifier::accepting_revoked`].
    accepts_revoked: bool,
}

impl Verifier {
    /// Creates a verifier that trusts `keyring` until a newer list replaces it.
    pub fn new(keyring: Keyring) -> Verifier {
        let keyring = Arc::new(ArcSwap::from_pointee(keyring));
        Verifier {
            keyring,
            rejection: Arc::default(),
            cache: Arc::default(),
            accepts_revoked: false,
        }
    }

    /// Returns a view of the same key list that also accepts revoked keys. It distinguishes this cluster's
    /// records from foreign ones, and must never authorize a change.
    #[must_use]
    pub fn accepting_revoked(&self) -> Verifier {
        let keyring = self.keyring.clone();
        Verifier {
            keyring,
            rejection: Arc::default(),
            cache: Arc::default(),
            accepts_revoked: true,
        }
    }

    pub fn revoked_controllers(&self) -> usize {
        self.keyring
            .load()
            .revoked()
            .iter()
            .filter(|one| one.entry.roles.contains(&Role::Controller))
            .count()
    }

    pub fn has_revoked_publisher(&self) -> bool {
        self.keyring.load().revoked().iter().any(|one| one.entry.roles.contains(&Role::Publisher))
    }

    /// Returns the reason why a key list from another root was last rejected.
    pub fn rejection(&self) -> Option<String> {
        self.rejection.load().as_deref().cloned()
    }

    fn record_rejection(&self, refusal: &Refusal) {
        let is_foreign = match refusal {
            Refusal::OtherCluster { .. } | Refusal::Forked => true,
            Refusal::Untrusted(error) => matches!(error, TrustError::UnknownKey { .. }),
        };
        let reason = refusal.to_string();
        // Peers resend the list, so log each reason only once.
        if is_foreign && self.rejection.load().as_deref() != Some(&reason) {
            tracing::warn!(reason, "key list rejected");
            self.rejection.store(Some(Arc::new(reason)));
        }
    }

    /// Returns the current key list.
    pub fn keyring(&self) -> Arc<Keyring> {
        self.keyring.load_full()
    }

    /// Returns the current key list in its signed encoding, for peers.
    pub fn list_bytes(&self) -> Bytes {
        self.keyring.load().signed().encode().into()
    }

    /// Installs `list` if it is a successor of the current key list. Verification takes at most a few
    /// milliseconds. On error, the current list stays in effect.
    pub fn install_list(&self, list: &[u8]) -> Result<KeyListOutcome, Refusal> {
        let list = SignedKeyList::decode(list)?;
        loop {
            let current = self.keyring.load();
            match succession(&current, &list) {
                Succession::Accept(keyring) => {
                    let before = self.keyring.compare_and_swap(&*current, Arc::from(keyring));
                    // The swap fails only if a newer list was installed concurrently, so the loop terminates.
                    if Arc::ptr_eq(&before, &current) {
                        self.rejection.store(None);
                        return Ok(KeyListOutcome::Taken);
                    }
                }
                Succession::Older if *current.signed() == list => {
                    self.rejection.store(None);
                    return Ok(KeyListOutcome::Known);
                }
                Succession::Older => return Ok(KeyListOutcome::Older),
                Succession::Refused(refusal) => {
                    self.record_rejection(&refusal);
                    return Err(refusal);
                }
            }
        }
    }

    /// Verifies a signature by a key with `role`. `digest` identifies the record in the key list's
    /// exemptions, which stay valid after their key is revoked.
    pub(crate) fn verify_role(
        &self,
        role: Role,
        signed: &Signed<'_>,
        digest: &Digest,
    ) -> Result<(), Fault> {
        let subject = signed.label;
        let denied = |reason: String| Fault::KeyNotAllowed { subject, reason };
        let keyring = self.keyring.load();
        let cache_key = signature_cache::cache_key(role, signed, digest);
        if self.cache.contains(&keyring, &cache_key) {
            return Ok(());
        }
        let key =
            PublicKey::from_bytes(signed.signer).map_err(|error| denied(error.to_string()))?;
        let signature = [key::Signature { key: key.id(), bytes: signed.signature.0 }];
        let is_revoked = || {
            keyring
                .revoked()
                .iter()
                .any(|one| one.entry.key == key && one.entry.roles.contains(&role))
        };
        let verified = match self.accepts_revoked && is_revoked() {
            true if key.verify(signed.domain, signed.bytes, &signed.signature.0) => Ok(()),
            true => Err(TrustError::BadSignature { key: key.id() }),
            false => keyring.verify(role, signed.domain, signed.bytes, &signature, digest),
        };
        verified.map_err(|error| match error {
            TrustError::BadSignature { .. } => Fault::BadSignature { subject },
            other => denied(other.to_string()),
        })?;
        self.cache.insert(&keyring, cache_key);
        Ok(())
    }

    /// Verifies and decodes a notice of the kind [`Notice::KILL`].
    pub fn kill(&self, notice: &Notice) -> Result<Register, Fault> {
        authority::kill(self, notice)
    }

    pub fn cluster(&self) -> Digest {
        self.keyring.load().cluster()
    }

    /// Describes the key of a record that has been verified. Returns `None` for a malformed key.
    pub fn signer(&self, key: &[u8; 32]) -> Option<Signer> {
        let mut signer = Signer::of(key)?;
        KeyNames::of(&self.keyring.load()).identify(&mut signer);
        Some(signer)
    }

    /// Verifies the digest and signatures of an encoded envelope, and returns its manifest. Revoked publishers
    /// are accepted: a node retains only the digests that a valid head or a channel's record names.
    pub fn open_envelope(&self, digest: &Digest, bytes: &[u8]) -> Result<Manifest, String> {
        let envelope = Envelope::decode(bytes).map_err(|error| error.to_string())?;
        let actual = envelope.digest();
        if actual != *digest {
            return Err(format!("the envelope of {digest} belongs to {actual}"));
        }
        envelope.open_referenced(&self.keyring.load()).map_err(|error| error.to_string())
    }

    /// Verifies the signatures of an envelope that is being published, and returns its manifest.
    ///
    /// # Errors
    /// `Untrusted`, or a manifest error such as a newer format or an exceeded limit.
    pub fn open(&self, envelope: &Envelope) -> Result<Manifest, BundleError> {
        envelope.open_in(&self.keyring.load())
    }
}

/// A signed record other than a bundle's manifest.
pub(crate) struct Signed<'a> {
    pub(crate) label: &'static str,
    pub(crate) domain: &'static str,
    pub(crate) bytes: &'a [u8],
    pub(crate) signer: &'a [u8; 32],
    pub(crate) signature: &'a Signature,
}

impl Keys for Verifier {
    fn verify(
        &self,
        document: Document,
        role: Role,
        signed: &notice::Signed,
        digest: &Digest,
    ) -> Result<(), Fault> {
        let domain = match document {
            Document::Directive => DIRECTIVE_DOMAIN,
            Document::Policy => POLICY_DOMAIN,
            Document::Kill => KILL_DOMAIN,
            Document::Receipt => RECEIPT_DOMAIN,
        };
        let notice::Signed { body, key, signature } = signed;
        self.verify_role(
            role,
            &Signed { label: document.name(), domain, bytes: body, signer: key, signature },
            digest,
        )
    }

    fn publisher(&self, head: &BundleHead) -> Result<(), Fault> {
        self.head(head).or_else(|fault| self.is_revoked_head(head).then_some(()).ok_or(fault))
    }

    fn scope(&self, key: &[u8; 32]) -> Option<Vec<String>> {
        let keyring = self.keyring.load();
        let entry = keyring.list().entries.iter().find(|entry| entry.key.to_bytes() == *key)?;
        keyring.scope(entry.key.id()).map(<[String]>::to_vec)
    }

    fn serial(&self) -> u64 {
        self.keyring.load().list().serial
    }
}

impl Verify for Verifier {
    fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault> {
        authority::directive(self, signed)
    }

    fn head(&self, head: &BundleHead) -> Result<(), Fault> {
        let signed = Signed {
            label: "bundle head",
            domain: HEAD_DOMAIN,
            bytes: &head.signed_bytes(),
            signer: &head.key,
            signature: &head.signature,
        };
        self.verify_role(Role::Publisher, &signed, &head.bundle.digest)?;
        let denied = |reason: String| Fault::KeyNotAllowed { subject: signed.label, reason };
        let key = PublicKey::from_bytes(&head.key).map_err(|error| denied(error.to_string()))?.id();
        let keyring = self.keyring.load();
        if keyring.may_publish(&key, &head.ruleset) {
            return Ok(());
        }
        Err(denied(format!(
            "the key of {} may publish only {}, not {}",
            keyring.entry(key).map_or("", |entry| entry.name.as_str()),
            keyring.rulesets(key).unwrap_or_default().join(", "),
            head.ruleset
        )))
    }

    fn is_revoked_head(&self, head: &BundleHead) -> bool {
        self.accepting_revoked().head(head).is_ok()
    }

    fn batch(&self, signed: &SignedBatch) -> Result<Batch, Fault> {
        let subject = "event batch";
        let key = PublicKey::from_bytes(&signed.key)
            .map_err(|error| Fault::KeyNotAllowed { subject, reason: error.to_string() })?;
        let domain = if signed.format == 1 { BATCH_DOMAIN_1 } else { BATCH_DOMAIN };
        if !key.verify(domain, &signed.body, &signed.signature.0) {
            return Err(Fault::BadSignature { subject });
        }
        let batch = signed.batch()?;
        if NodeId::of_key(&signed.key) != batch.stream.origin {
            return Err(Fault::WrongOrigin { stream: batch.stream });
        }
        Ok(batch)
    }

    fn merge(&self, known: &Notice, offered: &Notice) -> Option<Notice> {
        Register::merge_notices(known, offered)
    }

    fn valid_part(&self, notice: &Notice) -> Option<Notice> {
        authority::valid_kills(self, notice)
    }

    fn notice(&self, notice: &Notice) -> Result<NoticeInfo, Fault> {
        let subject = "notice";
        match notice.kind {
            Notice::EPOCH => {
                let malformed = |e| Fault::malformed("epoch", &e);
                let signed: notice::Signed = decode::from_bytes(&notice.body).map_err(malformed)?;
                let epoch = Signed {
                    label: "epoch",
                    domain: EPOCH_DOMAIN,
                    bytes: &signed.body,
                    signer: &signed.key,
                    signature: &signed.signature,
                };
                self.verify_role(Role::Controller, &epoch, &Digest::of(&signed.body))?;
                // Ignore trailing fields added by later releases.
                let (epoch, _rest) =
                    decode::take_from_bytes::<Epoch>(&signed.body).map_err(malformed)?;
                let max = epoch.number.saturating_sub(EPOCHS_KEPT);
                if epoch.horizon > max {
                    let (actual, max) = (u64::from(epoch.horizon), u64::from(max));
                    return Err(Fault::OverLimit { subject: "epoch floor", actual, max });
                }
                let (order, max) =
                    (u64::from(epoch.number), u64::from(cairn_control::epoch_max(self.serial())));
                if order > max {
                    let reason =
                        format!("epoch {order} is too high for key list {}", self.serial());
                    return Err(Fault::KeyNotAllowed { subject: "epoch", reason });
                }
                Ok(NoticeInfo { name: String::new(), order, epoch: Some(epoch) })
            }
            Notice::KEYS => {
                let denied = |reason: String| Fault::KeyNotAllowed { subject: "key list", reason };
                let list =
                    SignedKeyList::decode(&notice.body).map_err(|e| denied(e.to_string()))?;
                let current = self.keyring.load();
                if let Succession::Refused(refusal) = succession(&current, &list) {
                    self.record_rejection(&refusal);
                    return Err(denied(refusal.to_string()));
                }
                let order = place(&current, &list).map_err(|e| denied(e.to_string()))?;
                Ok(NoticeInfo { name: String::new(), order, epoch: None })
            }
            Notice::KILL => self.kill(notice).map(|register| NoticeInfo::from(&register)),
            Notice::TIMERS => self.timer_checkpoint(notice).map(|record| NoticeInfo::from(&record)),
            Notice::RECEIPT => authority::receipt(self, notice),
            Notice::OUTBOX => self.outbox(notice).map(|outbox| NoticeInfo::from(&outbox)),
            kind => Err(Fault::Malformed { subject, reason: format!("unknown kind {kind}") }),
        }
    }
}

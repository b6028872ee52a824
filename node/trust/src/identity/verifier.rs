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
use cairn_control::authority::{self, Document, Keys};
use cairn_control::kill::Register;
use cairn_gossip::{
    Batch, BundleHead, Directive, Epoch, Fault, NodeId, Notice, NoticeInfo, Signature, SignedBatch,
    SignedDirective, Verify, notice,
};
use cairn_merkle::Digest;
use cairn_types::keys::KeyListOutcome;

use super::signature_cache::{self, Believed};
use super::{
    BATCH_DOMAIN, BATCH_DOMAIN_1, DIRECTIVE_DOMAIN, EPOCH_DOMAIN, EPOCHS_KEPT, HEAD_DOMAIN,
    KILL_DOMAIN, POLICY_DOMAIN, RECEIPT_DOMAIN,
};

/// Whom this node believes. Clones share it: all of them see a new key list at once. Reading it
/// takes no lock.
#[derive(Clone)]
pub struct Verifier {
    keyring: Arc<ArcSwap<Keyring>>,
    /// Why the latest list of another root was refused, since the last one that was not.
    refused: Arc<ArcSwapOption<String>>,
    believed: Arc<Believed>,
    /// Whether revoked keys count too: see [`Verifier::historic`].
    accepts_revoked: bool,
}

impl Verifier {
    /// Believe a key list, until a later one comes.
    pub fn new(keyring: Keyring) -> Verifier {
        let keyring = Arc::new(ArcSwap::from_pointee(keyring));
        Verifier {
            keyring,
            refused: Arc::default(),
            believed: Arc::default(),
            accepts_revoked: false,
        }
    }

    /// A view of the same key list that also accepts revoked keys. It tells this cluster's records from foreign
    /// ones, and must never decide what is applied.
    #[must_use]
    pub fn historic(&self) -> Verifier {
        let keyring = self.keyring.clone();
        Verifier {
            keyring,
            refused: Arc::default(),
            believed: Arc::default(),
            accepts_revoked: true,
        }
    }

    /// How many keys with the role `controller` have been revoked.
    pub fn revoked_controllers(&self) -> usize {
        self.keyring
            .load()
            .revoked()
            .iter()
            .filter(|one| one.entry.roles.contains(&Role::Controller))
            .count()
    }

    /// Why a key list that somebody follows is not believed here.
    pub fn refused(&self) -> Option<String> {
        self.refused.load().as_deref().cloned()
    }

    fn refuse(&self, refusal: &Refusal) {
        let of_another_root = match refusal {
            Refusal::OtherCluster { .. } | Refusal::Forked => true,
            Refusal::Untrusted(error) => matches!(error, TrustError::UnknownKey { .. }),
        };
        let reason = refusal.to_string();
        // Peers say it again and again.
        if of_another_root && self.refused.load().as_deref() != Some(&reason) {
            tracing::warn!(reason, "key list rejected");
            self.refused.store(Some(Arc::new(reason)));
        }
    }

    /// The key list in force.
    pub fn keyring(&self) -> Arc<Keyring> {
        self.keyring.load_full()
    }

    /// The key list in force as it was signed, for peers.
    pub fn list_bytes(&self) -> Bytes {
        self.keyring.load().signed().encode().into()
    }

    /// Take a key list if it succeeds the one in force. Checks some signatures, at most a few
    /// milliseconds of work.
    ///
    /// # Errors
    /// Why the list is not to be believed; the one in force stays.
    pub fn renew(&self, list: &[u8]) -> Result<KeyListOutcome, Refusal> {
        let list = SignedKeyList::decode(list)?;
        loop {
            let present = self.keyring.load();
            match succession(&present, &list) {
                Succession::Accept(keyring) => {
                    let before = self.keyring.compare_and_swap(&*present, Arc::from(keyring));
                    // Otherwise another list came in between: a later one, so this ends.
                    if Arc::ptr_eq(&before, &present) {
                        self.refused.store(None);
                        return Ok(KeyListOutcome::Taken);
                    }
                }
                Succession::Older if *present.signed() == list => {
                    self.refused.store(None);
                    return Ok(KeyListOutcome::Known);
                }
                Succession::Older => return Ok(KeyListOutcome::Older),
                Succession::Refused(refusal) => {
                    self.refuse(&refusal);
                    return Err(refusal);
                }
            }
        }
    }

    /// `digest` names what is signed in the list of what stays valid of revoked keys.
    pub(crate) fn role(
        &self,
        role: Role,
        signed: &Signed<'_>,
        digest: &Digest,
    ) -> Result<(), Fault> {
        let subject = signed.what;
        let denied = |reason: String| Fault::KeyNotAllowed { subject, reason };
        let keyring = self.keyring.load();
        let claim = signature_cache::claim(role, signed, digest);
        if self.believed.holds(&keyring, &claim) {
            return Ok(());
        }
        let key = PublicKey::from_bytes(signed.by).map_err(|error| denied(error.to_string()))?;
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
        self.believed.remember(&keyring, claim);
        Ok(())
    }

    /// Verifies and decodes a notice of the kind [`Notice::KILL`].
    ///
    /// # Errors
    /// The fault of its sender.
    pub fn kill(&self, notice: &Notice) -> Result<Register, Fault> {
        authority::kill(self, notice)
    }

    /// The id of the cluster that this node belongs to.
    pub fn cluster(&self) -> Digest {
        self.keyring.load().cluster()
    }

    /// The key with this id, if it is an operator's.
    pub fn operator(&self, id: &str) -> Option<PublicKey> {
        let keyring = self.keyring.load();
        let listed = keyring.list().entries.iter();
        let mut operators = listed.filter(|entry| entry.roles.contains(&Role::Operator));
        operators.find(|entry| entry.key.id().to_string() == id).map(|entry| entry.key)
    }

    /// Open an envelope that claims to be the bundle `digest`: its digest, its signatures, its
    /// manifest. Says what the bundle consists of beside the envelope.
    ///
    /// # Errors
    /// Why it is not to be believed, for people.
    pub fn open_envelope(&self, digest: &Digest, bytes: &[u8]) -> Result<Manifest, String> {
        let envelope = Envelope::decode(bytes).map_err(|error| error.to_string())?;
        let actual = envelope.digest();
        if actual != *digest {
            return Err(format!("the envelope of {digest} belongs to {actual}"));
        }
        self.open(&envelope).map_err(|error| error.to_string())
    }

    /// Verify an envelope's signatures and read its manifest.
    ///
    /// # Errors
    /// `Untrusted`, or what is wrong with the manifest: a newer format, a limit.
    pub fn open(&self, envelope: &Envelope) -> Result<Manifest, BundleError> {
        envelope.open_in(&self.keyring.load())
    }
}

/// Bytes that somebody signed outside a bundle's manifest.
pub(crate) struct Signed<'a> {
    pub(crate) what: &'static str,
    pub(crate) domain: &'static str,
    pub(crate) bytes: &'a [u8],
    pub(crate) by: &'a [u8; 32],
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
        self.role(
            role,
            &Signed { what: document.name(), domain, bytes: body, by: key, signature },
            digest,
        )
    }

    fn publisher(&self, head: &BundleHead) -> Result<(), Fault> {
        self.head(head)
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
            what: "bundle head",
            domain: HEAD_DOMAIN,
            bytes: &head.signed_bytes(),
            by: &head.key,
            signature: &head.signature,
        };
        self.role(Role::Publisher, &signed, &head.bundle.digest)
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
                let malformed = |e: postcard::Error| Fault::malformed("epoch", &e);
                let signed: notice::Signed =
                    postcard::from_bytes(&notice.body).map_err(malformed)?;
                let epoch = Signed {
                    what: "epoch",
                    domain: EPOCH_DOMAIN,
                    bytes: &signed.body,
                    by: &signed.key,
                    signature: &signed.signature,
                };
                self.role(Role::Controller, &epoch, &Digest::of(&signed.body))?;
                // What follows was added by a later release and may be skipped.
                let (epoch, _later) =
                    postcard::take_from_bytes::<Epoch>(&signed.body).map_err(malformed)?;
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
                let present = self.keyring.load();
                if let Succession::Refused(refusal) = succession(&present, &list) {
                    self.refuse(&refusal);
                    return Err(denied(refusal.to_string()));
                }
                let order = place(&present, &list).map_err(|e| denied(e.to_string()))?;
                Ok(NoticeInfo { name: String::new(), order, epoch: None })
            }
            Notice::KILL => self.kill(notice).map(|register| NoticeInfo::from(&register)),
            Notice::TIMERS => self.handled(notice).map(|handled| NoticeInfo::from(&handled)),
            Notice::RECEIPT => authority::receipt(self, notice),
            kind => Err(Fault::Malformed { subject, reason: format!("unknown kind {kind}") }),
        }
    }
}

//! Simulated keys: their holders, the key list, and a node's verifier.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use cairn_bundle::trust::Role;
use cairn_control::records::authority::{self, Document, Keys};
use cairn_control::records::key_list::Grants;
use cairn_control::records::kill::Register;
use cairn_gossip::notice::Signed;
use cairn_gossip::policy::covers;
use cairn_gossip::{
    Batch, BundleHead, ChannelRecord, Directive, Fault, Notice, NoticeInfo, SignedBatch,
    SignedDirective, Verify,
};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::sim::trust;

/// The holder of a key. After a revocation it gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    /// The operator who also signs the bridges' policies.
    Admin,
    Operator,
    ScopedOperator,
    /// A bridge whose policy prescribes steps.
    StagedBridge,
    /// A bridge that may release at once.
    DirectBridge,
    Controller,
}

impl Holder {
    pub(super) const ALL: [Holder; 6] = [
        Holder::Admin,
        Holder::Operator,
        Holder::ScopedOperator,
        Holder::StagedBridge,
        Holder::DirectBridge,
        Holder::Controller,
    ];

    pub(super) fn role(self) -> Role {
        match self {
            Holder::Admin | Holder::Operator | Holder::ScopedOperator => Role::Operator,
            Holder::StagedBridge | Holder::DirectBridge => Role::Bridge,
            Holder::Controller => Role::Controller,
        }
    }

    /// Returns the channel patterns to which its key is limited.
    fn scope(self) -> Option<Vec<String>> {
        matches!(self, Holder::ScopedOperator | Holder::StagedBridge)
            .then(|| vec!["hunt/*".to_owned()])
    }

    pub(super) fn may_write(self, channel: &str) -> bool {
        self.scope().is_none_or(|scope| covers(&scope, channel))
    }
}

/// A key: the index of its holder, the number of its rotation, and zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key(pub(super) [u8; 32]);

impl Key {
    fn holder(self) -> Option<Holder> {
        Holder::ALL.get(usize::from(self.0[0])).copied()
    }

    /// Returns the key's name, which is also its id.
    pub(super) fn name(self) -> Option<String> {
        Some(format!("{:?}-{}", self.holder()?, self.0[1]))
    }

    pub(super) fn sign(self, body: Bytes) -> Signed {
        Signed { signature: trust::sign(&self.0, &body), key: self.0, body }
    }

    pub(super) fn sign_directive(self, directive: &Directive) -> Result<SignedDirective, Fault> {
        Ok(self.sign_directive_body(directive.encode()?))
    }

    pub(super) fn sign_directive_body(self, body: Bytes) -> SignedDirective {
        let Signed { body, key, signature } = self.sign(body);
        SignedDirective { body, key, signature }
    }
}

/// The cluster's key list. The root's signature is not modelled.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct KeyList {
    pub(super) serial: u64,
    /// The current rotation of each holder. Keys of earlier ones are revoked.
    rotations: [u8; Holder::ALL.len()],
    /// The documents that stay valid, each with its revoked key.
    kept: BTreeSet<([u8; 32], Digest)>,
    /// Whether revoked keys are accepted too.
    #[serde(skip)]
    is_historic: bool,
}

impl KeyList {
    pub(super) fn key(&self, holder: Holder) -> Key {
        let mut key = [0; 32];
        (key[0], key[1]) = (holder as u8, self.rotations[holder as usize]);
        Key(key)
    }

    /// Replaces a holder's key. The documents in `keep` stay valid.
    pub(super) fn revoke(&mut self, holder: Holder, keep: &[Digest]) {
        let Key(key) = self.key(holder);
        self.kept.extend(keep.iter().map(|digest| (key, *digest)));
        self.rotations[holder as usize] = key[1].wrapping_add(1);
        self.serial += 1;
    }

    /// Returns the position in the total order of lists: by serial, then by digest.
    pub(super) fn place(&self) -> u64 {
        let Digest([a, b, c, d, ..]) = Digest::of(&self.notice().body);
        self.serial << 32 | u64::from(u32::from_be_bytes([a, b, c, d]))
    }

    /// Returns the keys, each with its name as its id.
    pub(super) fn grants(&self) -> Grants {
        let mut grants = Grants::default();
        for holder in Holder::ALL {
            let Key(current) = self.key(holder);
            let name = |rotation| {
                let mut key = current;
                key[1] = rotation;
                Key(key).name().unwrap_or_default()
            };
            grants.listed.insert(name(current[1]), name(current[1]));
            for rotation in 0..current[1] {
                let kept = self.kept.iter().filter(|(key, _)| key[..2] == [current[0], rotation]);
                let kept = kept.map(|(_, digest)| *digest).collect();
                grants.revoked.insert(name(rotation), (name(rotation), kept));
            }
        }
        grants
    }

    pub(super) fn authorises(&self, key: &[u8; 32], digest: &Digest) -> bool {
        let is_valid = |holder| {
            let Key(current) = self.key(holder);
            current == *key || (self.is_historic && key[1] < current[1])
        };
        Key(*key).holder().is_some_and(is_valid) || self.kept.contains(&(*key, *digest))
    }

    /// Whether a record has an unauthorized signature. As ground truth, this does not use [`authority`].
    pub(super) fn revokes(&self, record: &ChannelRecord) -> bool {
        record.chain.iter().any(|signed| self.revokes_directive(signed))
    }

    /// Whether a record is revoked, and no controller can sign it again.
    pub(super) fn ends(&self, record: &ChannelRecord) -> bool {
        self.revokes(record) && !self.needs_countersignature(record)
    }

    /// Whether a record is revoked, and would not be with the signatures of the current `controller.key`.
    pub(super) fn needs_countersignature(&self, record: &ChannelRecord) -> bool {
        let Key(current) = self.key(Holder::Controller);
        let is_valid = |signed: &SignedDirective| {
            let is_controller = Key(signed.key).holder() == Some(Holder::Controller);
            let key = if is_controller { current } else { signed.key };
            !self.revokes_directive(&SignedDirective { key, ..signed.clone() })
        };
        self.revokes(record) && record.chain.iter().all(is_valid)
    }

    fn revokes_directive(&self, signed: &SignedDirective) -> bool {
        let Ok(Directive { plan, delegation, .. }) = Directive::decode(&signed.body) else {
            return true;
        };
        !self.authorises(&signed.key, &signed.digest())
            || plan.is_some_and(|plan| self.revokes_directive(&plan))
            || delegation
                .is_some_and(|one| !self.authorises(&one.policy.key, &Digest::of(&one.policy.body)))
    }

    pub(super) fn notice(&self) -> Notice {
        Notice { kind: Notice::KEYS, body: postcard::to_vec(self).unwrap_or_default().into() }
    }

    pub(super) fn of(notice: &Notice) -> Option<KeyList> {
        (notice.kind == Notice::KEYS).then(|| postcard::from_bytes(&notice.body).ok())?
    }
}

impl Keys for KeyList {
    fn verify(
        &self,
        document: Document,
        role: Role,
        signed: &Signed,
        digest: &Digest,
    ) -> Result<(), Fault> {
        let subject = document.name();
        let has_role = Key(signed.key).holder().is_some_and(|holder| holder.role() == role);
        if !has_role || !self.authorises(&signed.key, digest) {
            let reason = format!("key list {} has no such {role:?} key", self.serial);
            return Err(Fault::KeyNotAllowed { subject, reason });
        }
        match trust::sign(&signed.key, &signed.body) == signed.signature {
            true => Ok(()),
            false => Err(Fault::BadSignature { subject }),
        }
    }

    fn publisher(&self, head: &BundleHead) -> Result<(), Fault> {
        trust::Verifier.head(head)
    }

    fn scope(&self, key: &[u8; 32]) -> Option<Vec<String>> {
        Key(*key).holder()?.scope()
    }

    fn serial(&self) -> u64 {
        self.serial
    }
}

/// A node's verifier. Its core and its shell share one key list.
#[derive(Clone, Debug)]
pub(super) struct Verifier(Arc<RwLock<Arc<KeyList>>>);

impl Verifier {
    pub(super) fn new(list: KeyList) -> Verifier {
        Verifier(Arc::new(RwLock::new(Arc::new(list))))
    }

    pub(super) fn list(&self) -> Arc<KeyList> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns a verifier that also accepts the keys that the current list has revoked.
    pub(super) fn historic(&self) -> Verifier {
        Verifier::new(KeyList { is_historic: true, ..KeyList::clone(&self.list()) })
    }

    pub(super) fn replace(&self, list: KeyList) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(list);
    }
}

impl Verify for Verifier {
    fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault> {
        authority::directive(&*self.list(), signed)
    }

    fn head(&self, head: &BundleHead) -> Result<(), Fault> {
        trust::Verifier.head(head)
    }

    fn batch(&self, signed: &SignedBatch) -> Result<Batch, Fault> {
        trust::Verifier.batch(signed)
    }

    fn notice(&self, notice: &Notice) -> Result<NoticeInfo, Fault> {
        match KeyList::of(notice) {
            Some(list) => Ok(NoticeInfo { order: list.place(), ..NoticeInfo::default() }),
            None if notice.kind == Notice::KILL => {
                authority::kill(&*self.list(), notice).map(|register| NoticeInfo::from(&register))
            }
            None if notice.kind == Notice::RECEIPT => authority::receipt(&*self.list(), notice),
            None => trust::Verifier.notice(notice),
        }
    }

    fn merge(&self, known: &Notice, offered: &Notice) -> Option<Notice> {
        Register::merge_notices(known, offered)
    }

    fn valid_part(&self, notice: &Notice) -> Option<Notice> {
        authority::valid_kills(&*self.list(), notice)
    }
}

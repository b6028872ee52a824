//! A fully decoded key list.

use cairn_merkle::Digest;

use crate::key::{KeyId, PublicKey, Signature};

use super::lineage::{Lineage, digest_of};
use super::{Draft, KeyEntry, KeyList, Revoked, Role, SignedKeyList, TrustError, verify};

/// What a node believes of its cluster: who is root, who may sign what, and what a revoked key
/// signed that stays valid. Made from a signed list alone, so it is never inconsistent.
#[derive(Clone, Debug)]
pub struct Keyring {
    content: Draft,
    signed: SignedKeyList,
}

impl Keyring {
    /// Opens `list` with a pinned root key: the present one, or a former one from which the list
    /// tells the way to the present one.
    ///
    /// # Errors
    /// `UnknownKey` when `root` is not among the roots of the list, `BadSignature`,
    /// `MalformedList`.
    pub fn open(root: &PublicKey, list: &SignedKeyList) -> Result<Keyring, TrustError> {
        let content = list.content(root)?;
        if !content.lineage.knows(root) {
            return Err(TrustError::UnknownKey { key: list.signed.signature.key });
        }
        Keyring::believe(content, list)
    }

    /// Checks every signature of the list, whatever its cluster.
    pub(super) fn believe(content: Draft, list: &SignedKeyList) -> Result<Keyring, TrustError> {
        list.check_signature(&content.lineage.root())?;
        content.lineage.check().map_err(TrustError::malformed)?;
        content.check()?;
        Ok(Keyring { content, signed: list.clone() })
    }

    /// The cluster's id: the digest of its first root key, whoever is root today.
    #[must_use]
    pub fn cluster(&self) -> Digest {
        digest_of(&self.content.lineage.origin)
    }

    /// The present root.
    #[must_use]
    pub fn root(&self) -> PublicKey {
        self.content.lineage.root()
    }

    /// The digest of the only key that can become the next root.
    #[must_use]
    pub fn next_root(&self) -> Option<Digest> {
        self.content.lineage.next()
    }

    /// Whether `key` was the root once and is no longer.
    #[must_use]
    pub fn is_former_root(&self, key: &PublicKey) -> bool {
        *key != self.root() && self.content.lineage.knows(key)
    }

    /// Who may sign what.
    #[must_use]
    pub fn list(&self) -> &KeyList {
        &self.content.list
    }

    /// The channel patterns to which a listed key's operator and bridge roles are limited; `None` if they are
    /// not. [`Keyring::verify`] does not know channels, so its caller checks this.
    #[must_use]
    pub fn scope(&self, key: KeyId) -> Option<&[String]> {
        self.content.scopes.get(&key).map(Vec::as_slice)
    }

    /// Who may no longer, oldest first.
    #[must_use]
    pub fn revoked(&self) -> &[Revoked] {
        &self.content.revoked
    }

    /// The list as it was signed.
    #[must_use]
    pub fn signed(&self) -> &SignedKeyList {
        &self.signed
    }

    /// The next list, to be changed and signed: the same with a higher serial.
    #[must_use]
    pub fn draft(&self) -> Draft {
        let mut draft = self.content.clone();
        draft.list.serial = draft.list.serial.saturating_add(1);
        draft
    }

    /// As [`super::Trust::verify`], for something with a digest: what a revoked key signed is believed
    /// when the list names that digest.
    ///
    /// # Errors
    /// The first reason found.
    pub fn verify(
        &self,
        role: Role,
        domain: &'static str,
        bytes: &[u8],
        signatures: &[Signature],
        digest: &Digest,
    ) -> Result<(), TrustError> {
        let entry_of = |key| self.signer(key, digest);
        verify(self.list(), role, domain, bytes, signatures, entry_of)
    }

    fn signer(&self, key: KeyId, digest: &Digest) -> Option<&KeyEntry> {
        let listed = self.list().entries.iter().find(|entry| entry.key.id() == key);
        listed.or_else(|| {
            let kept = self.revoked().iter().filter(|revoked| revoked.valid.contains(digest));
            kept.map(|revoked| &revoked.entry).find(|entry| entry.key.id() == key)
        })
    }

    pub(super) fn lineage(&self) -> &Lineage {
        &self.content.lineage
    }
}

//! A fully decoded key list.

use cairn_merkle::Digest;

use crate::key::{KeyId, PublicKey, Signature};

use super::lineage::{Lineage, digest_of};
use super::{
    Approvals, Draft, KeyEntry, KeyList, Revoked, Role, SignedKeyList, TrustError, verify,
};

/// A cluster's verified trust state: its root, authorized keys and revocations. It can only be built from a
/// signed list, so it is always consistent.
#[derive(Clone, Debug)]
pub struct Keyring {
    content: Draft,
    signed: SignedKeyList,
}

impl Keyring {
    /// Verifies `list` against a pinned root key, which may be the current root or any earlier one in the
    /// list's rotation history.
    ///
    /// # Errors
    /// `UnknownKey` when `root` is not among the roots of the list, `BadSignature`,
    /// `MalformedList`.
    pub fn open(root: &PublicKey, list: &SignedKeyList) -> Result<Keyring, TrustError> {
        let content = list.decode_content(root)?;
        if !content.lineage.contains(root) {
            return Err(TrustError::UnknownKey { key: list.signed.signature.key });
        }
        Keyring::verify_list(content, list)
    }

    /// Verifies another list of this cluster, whether it is earlier or later than this one.
    ///
    /// # Errors
    /// As [`Keyring::open`].
    pub fn open_related(&self, list: &SignedKeyList) -> Result<Keyring, TrustError> {
        Keyring::open(&self.content.lineage.origin, list)
    }

    /// Verifies all signatures of the list, without checking which cluster it belongs to.
    pub(super) fn verify_list(content: Draft, list: &SignedKeyList) -> Result<Keyring, TrustError> {
        list.check_signature(&content.lineage.root())?;
        content.lineage.check().map_err(TrustError::malformed)?;
        content.check()?;
        Ok(Keyring { content, signed: list.clone() })
    }

    /// Returns the cluster's id: the digest of its first root key, which rotation does not change.
    #[must_use]
    pub fn cluster(&self) -> Digest {
        digest_of(&self.content.lineage.origin)
    }

    /// Returns the current root key.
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
        *key != self.root() && self.content.lineage.contains(key)
    }

    /// Returns the authorized keys and their roles.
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

    /// The rule sets to which a listed or revoked key's publisher role is limited; `None` if it is not.
    #[must_use]
    pub fn rulesets(&self, key: KeyId) -> Option<&[String]> {
        self.content.rulesets.get(&key).map(Vec::as_slice)
    }

    /// Whether a key's scope admits versions of `ruleset`. This does not check the key's role, and
    /// [`Keyring::verify`] does not check its scope.
    #[must_use]
    pub fn may_publish(&self, key: &KeyId, ruleset: &str) -> bool {
        self.rulesets(*key).is_none_or(|names| names.iter().any(|name| name == ruleset))
    }

    /// Returns the keys' holders and the channels that require a second person.
    #[must_use]
    pub fn approvals(&self) -> &Approvals {
        &self.content.approvals
    }

    /// Looks up a listed or revoked key, for display.
    #[must_use]
    pub fn entry(&self, key: KeyId) -> Option<&KeyEntry> {
        let revoked = self.revoked().iter().map(|revoked| &revoked.entry);
        self.list().entries.iter().chain(revoked).find(|entry| entry.key.id() == key)
    }

    /// Returns the revoked keys, oldest first.
    #[must_use]
    pub fn revoked(&self) -> &[Revoked] {
        &self.content.revoked
    }

    /// The list as it was signed.
    #[must_use]
    pub fn signed(&self) -> &SignedKeyList {
        &self.signed
    }

    /// Returns an editable copy of the list with the next serial.
    #[must_use]
    pub fn draft(&self) -> Draft {
        let mut draft = self.content.clone();
        draft.list.serial = draft.list.serial.saturating_add(1);
        draft
    }

    /// Like [`super::Trust::verify`], but also accepts a revoked key if the list exempts `digest`.
    ///
    /// # Errors
    /// The first check that fails.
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

    /// Like [`Keyring::verify`], but accepts every revoked key.
    pub(crate) fn verify_with_revoked(
        &self,
        role: Role,
        domain: &'static str,
        bytes: &[u8],
        signatures: &[Signature],
    ) -> Result<(), TrustError> {
        verify(self.list(), role, domain, bytes, signatures, |key| self.entry(key))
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

//! A node's trust anchors: a pinned root key, and the key list that it signed.
//!
//! | type | what it is |
//! |---|---|
//! | [`SignedKeyList`] | the bytes in `keys.list`, of either format |
//! | [`KeyList`], [`Trust`] | which key may sign what: the whole of a format 1 list |
//! | [`Keyring`] | a fully decoded list: adds the cluster's id, its root history and revocations |
//! | [`Draft`] | the next list, before the root signs it |
//! | [`succession()`] | which of two lists wins |

use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::key::{KeyId, PublicKey, Signature};
use crate::limits::{KEYS_MAX, NAME_BYTES_MAX, SIGNATURES_MAX};

mod approval;
mod content;
mod earlier_formats;
mod error;
mod keyring;
mod lineage;
mod signed;
mod succession;

pub use approval::Approvals;
pub use content::{Draft, REVOKED_MAX, Revoked};
pub use error::TrustError;
pub use keyring::Keyring;
pub use lineage::{ROOT_CHANGES_MAX, RootError, digest_of};
pub use signed::{KEY_LIST_BYTES_MAX, KEY_LIST_FORMAT, KEYRING_FORMAT, SignedKeyList};
pub use succession::{Refusal, Succession, place, succession};

const ROLES_MAX: usize = 8;

/// A key's signing permission. Append only: the variant index is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// Signs bundles.
    Publisher,
    /// Signs directives and rollout plans.
    Operator,
    /// Advances or aborts plans that an operator signed; fires timers.
    Controller,
    /// Signs directives that an operator's policy allows. Lists of format 1 have no such role.
    Bridge,
}

/// One key of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyEntry {
    /// The public key.
    pub key: PublicKey,
    /// Human-readable name of the key's owner.
    #[serde(deserialize_with = "bounded::name")]
    pub name: String,
    /// The roles granted to the key.
    #[serde(deserialize_with = "bounded::list::<ROLES_MAX, _, _>")]
    pub roles: Vec<Role>,
}

impl KeyEntry {
    fn check(&self) -> Result<(), TrustError> {
        let (name, roles) = (self.name.len(), self.roles.len());
        if name > NAME_BYTES_MAX {
            return Err(TrustError::malformed(format!(
                "a name of {name} bytes, limit {NAME_BYTES_MAX}"
            )));
        }
        if roles > ROLES_MAX {
            return Err(TrustError::malformed(format!(
                "a key with {roles} roles, limit {ROLES_MAX}"
            )));
        }
        Ok(())
    }
}

/// The number of distinct signatures that each role requires. The default is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Threshold {
    /// Required publisher signatures on a bundle.
    pub publisher: u8,
    /// Required operator signatures.
    pub operator: u8,
    /// Required controller signatures.
    pub controller: u8,
}

impl Default for Threshold {
    fn default() -> Self {
        Threshold { publisher: 1, operator: 1, controller: 1 }
    }
}

impl Threshold {
    fn of(self, role: Role) -> usize {
        usize::from(match role {
            Role::Publisher => self.publisher,
            Role::Operator => self.operator,
            Role::Controller => self.controller,
            Role::Bridge => 1,
        })
    }
}

/// The keys of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyList {
    /// Increases with every list that the root signs, so that older lists can be rejected.
    pub serial: u64,
    /// The authorized keys, without duplicates.
    #[serde(deserialize_with = "bounded::list::<KEYS_MAX, _, _>")]
    pub entries: Vec<KeyEntry>,
    /// Required number of signatures per role.
    pub threshold: Threshold,
}

impl KeyList {
    /// A list with one key per entry and a threshold of one for every role.
    #[must_use]
    pub fn new(serial: u64, entries: Vec<KeyEntry>) -> KeyList {
        KeyList { serial, entries, threshold: Threshold::default() }
    }

    fn check(&self) -> Result<(), TrustError> {
        let malformed = |reason: &str| TrustError::malformed(reason);
        if self.entries.len() > KEYS_MAX {
            let actual = self.entries.len();
            return Err(TrustError::malformed(format!("{actual} keys, limit {KEYS_MAX}")));
        }
        self.entries.iter().try_for_each(KeyEntry::check)?;
        let mut ids: Vec<_> = self.entries.iter().map(|entry| entry.key.id()).collect();
        ids.sort_unstable();
        if ids.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(malformed("a key is listed twice"));
        }
        for role in [Role::Publisher, Role::Operator, Role::Controller] {
            if !(1..=SIGNATURES_MAX).contains(&self.threshold.of(role)) {
                return Err(malformed("a threshold is zero or above the signature limit"));
            }
        }
        Ok(())
    }
}

/// A node's trust anchor: the pinned root key and the key list that it signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trust {
    /// The pinned key.
    pub root: PublicKey,
    /// The verified key list.
    pub list: KeyList,
}

impl Trust {
    /// Opens `list` with the pinned `root`.
    ///
    /// # Errors
    /// As [`SignedKeyList::open`].
    pub fn open(root: PublicKey, list: &SignedKeyList) -> Result<Trust, TrustError> {
        Ok(Trust { root, list: list.open(&root)? })
    }

    /// Verifies that enough keys with `role` signed `bytes` in `domain`. To prevent malleability, every
    /// signature must be valid, come from a listed key with that role, and be sorted by key.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(
        &self,
        role: Role,
        domain: &'static str,
        bytes: &[u8],
        signatures: &[Signature],
    ) -> Result<(), TrustError> {
        verify(&self.list, role, domain, bytes, signatures, |key| self.entry(key))
    }

    /// Looks up a listed key by id.
    #[must_use]
    pub fn entry(&self, key: KeyId) -> Option<&KeyEntry> {
        self.list.entries.iter().find(|entry| entry.key.id() == key)
    }
}

/// Implements [`Trust::verify`], with `entry_of` as the key lookup.
fn verify<'a>(
    list: &KeyList,
    role: Role,
    domain: &'static str,
    bytes: &[u8],
    signatures: &[Signature],
    entry_of: impl Fn(KeyId) -> Option<&'a KeyEntry>,
) -> Result<(), TrustError> {
    if signatures.len() > SIGNATURES_MAX {
        return Err(TrustError::TooMany { actual: signatures.len(), max: SIGNATURES_MAX });
    }
    let need = list.threshold.of(role).max(1);
    if signatures.len() < need {
        return Err(TrustError::TooFew { role, have: signatures.len(), need });
    }
    let mut previous: Option<KeyId> = None;
    for signature in signatures {
        let key = signature.key;
        if previous.is_some_and(|previous| previous >= key) {
            return Err(TrustError::Order { key });
        }
        previous = Some(key);
        let entry = entry_of(key).ok_or(TrustError::UnknownKey { key })?;
        if !entry.roles.contains(&role) {
            return Err(TrustError::WrongRole { key, role });
        }
        if !entry.key.verify(domain, bytes, &signature.bytes) {
            return Err(TrustError::BadSignature { key });
        }
    }
    Ok(())
}

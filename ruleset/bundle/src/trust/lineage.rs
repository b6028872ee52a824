//! The history of a cluster's root key rotations: every change of the root or of the announced next
//! root, in order, with its signatures.
//!
//! Each key list carries the whole history. A node that was offline during a rotation, or that
//! starts from an old `root.pub`, therefore needs none of the intermediate lists, and any two lists
//! can be ordered regardless of how they arrive.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::key::{PublicKey, SecretKey, halves};

/// Maximum number of root rotations and announcements in a cluster's lifetime. Further changes are rejected.
/// At one rotation a year, this lasts about three decades.
pub const ROOT_CHANGES_MAX: usize = 32;

const DOMAIN: &str = "cairn 2026 root succession v1";

/// A change of the root, or of the announced next root, that is not valid. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RootError {
    /// The new root key was not announced.
    #[error("the key {key} is not the announced next root")]
    NotAnnounced {
        /// The digest of the key's 32 bytes.
        key: Digest,
    },
    /// Replacing the announced next root requires a signature from the currently announced key.
    #[error("changing the next root requires the signature of the announced one, {announced}")]
    NeedsBoth {
        /// The digest of the announced key's 32 bytes.
        announced: Digest,
    },
    /// A signature on a change is invalid.
    #[error("change {position} of the root is not signed by its keys")]
    BadSignature {
        /// One-based position of the change in the history.
        position: usize,
    },
    /// The change affects neither the root nor the announced next root.
    #[error("this changes neither the root nor the announced next root")]
    Unchanged,
    /// The history has reached [`ROOT_CHANGES_MAX`].
    #[error("the limit of {ROOT_CHANGES_MAX} root changes is reached")]
    TooMany,
}

impl RootError {
    /// Returns advice on fixing the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NotAnnounced { .. } => "use the secret key that the list announces as next root",
            Self::NeedsBoth { .. } => "sign with both the current root key and the announced one",
            Self::BadSignature { .. } => "the list was altered, or not made by `cairn keys`",
            Self::Unchanged => "name another key, or leave it as it is",
            Self::TooMany => "create a new cluster with `cairn keys new`",
        }
    }
}

/// Returns the digest by which a next root is announced: the plain hash of the key's 32 bytes.
#[must_use]
pub fn digest_of(key: &PublicKey) -> Digest {
    Digest::of(&key.to_bytes())
}

/// A co-signature by the announced next root. It includes the key, of which only the digest was known before.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Cosignature {
    key: PublicKey,
    #[serde(with = "halves")]
    signature: [u8; 64],
}

/// One rotation or announcement, signed by `root`. Replacing an announcement also requires the replaced key's
/// co-signature.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Change {
    root: PublicKey,
    next: Option<Digest>,
    #[serde(with = "halves")]
    signature: [u8; 64],
    consent: Option<Cosignature>,
}

impl Change {
    fn payload(&self) -> (PublicKey, Option<Digest>) {
        (self.root, self.next)
    }
}

/// The relation of another root history to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    /// The other history extends this one.
    Ahead,
    /// The other history is a proper prefix of this one.
    Behind,
    Forked,
}

#[derive(Clone, Debug)]
pub(super) struct Lineage {
    /// The cluster's first root. Its digest is the cluster's id.
    pub(super) origin: PublicKey,
    pub(super) changes: Vec<Change>,
}

impl Lineage {
    pub(super) fn of(origin: PublicKey) -> Lineage {
        Lineage { origin, changes: Vec::new() }
    }

    pub(super) fn root(&self) -> PublicKey {
        self.changes.last().map_or(self.origin, |change| change.root)
    }

    pub(super) fn next(&self) -> Option<Digest> {
        self.changes.last().and_then(|change| change.next)
    }

    /// Whether `key` is or was the root.
    pub(super) fn contains(&self, key: &PublicKey) -> bool {
        self.origin == *key || self.changes.iter().any(|change| change.root == *key)
    }

    pub(super) fn relation(&self, other: &Lineage) -> Relation {
        let agree = |(ours, theirs): (&Change, &Change)| ours.payload() == theirs.payload();
        if self.origin != other.origin || !self.changes.iter().zip(&other.changes).all(agree) {
            return Relation::Forked;
        }
        match other.changes.len().cmp(&self.changes.len()) {
            std::cmp::Ordering::Less => Relation::Behind,
            std::cmp::Ordering::Equal => Relation::Same,
            std::cmp::Ordering::Greater => Relation::Ahead,
        }
    }

    /// Appends a change, signed by the resulting root.
    pub(super) fn change(
        &mut self,
        root: &SecretKey,
        next: Option<Digest>,
        announced: Option<&SecretKey>,
    ) -> Result<(), RootError> {
        let mut changed = self.clone();
        let needs_consent = root.public() == self.root() && self.next().is_some();
        changed.changes.push(Change {
            root: root.public(),
            next,
            signature: [0; 64],
            consent: None,
        });
        let statement = changed.statement(changed.changes.len());
        if let Some(change) = changed.changes.last_mut() {
            change.signature = root.sign(DOMAIN, &statement).bytes;
            change.consent = announced.filter(|_| needs_consent).map(|key| Cosignature {
                key: key.public(),
                signature: key.sign(DOMAIN, &statement).bytes,
            });
        }
        changed.check()?;
        *self = changed;
        Ok(())
    }

    /// Returns the message signed by change number `count`. It covers all changes up to and including that
    /// one, so a change cannot be replayed in another history.
    fn statement(&self, count: usize) -> Vec<u8> {
        let history: Vec<_> = self.changes[..count].iter().map(Change::payload).collect();
        // Serializing into memory cannot fail.
        postcard::to_vec(&(self.origin, history)).unwrap_or_default()
    }

    pub(super) fn check(&self) -> Result<(), RootError> {
        if self.changes.len() > ROOT_CHANGES_MAX {
            return Err(RootError::TooMany);
        }
        let (mut root, mut next) = (self.origin, None);
        for (index, change) in self.changes.iter().enumerate() {
            let position = index + 1;
            let statement = self.statement(position);
            let signed =
                |key: &PublicKey, signature| match key.verify(DOMAIN, &statement, signature) {
                    true => Ok(()),
                    false => Err(RootError::BadSignature { position }),
                };
            if change.root != root {
                let key = digest_of(&change.root);
                if next != Some(key) {
                    return Err(RootError::NotAnnounced { key });
                }
            } else if change.next == next {
                return Err(RootError::Unchanged);
            } else if let Some(announced) = next {
                let consent = change.consent.as_ref();
                let consent = consent.filter(|consent| digest_of(&consent.key) == announced);
                let consent = consent.ok_or(RootError::NeedsBoth { announced })?;
                signed(&consent.key, &consent.signature)?;
            }
            signed(&change.root, &change.signature)?;
            (root, next) = (change.root, change.next);
        }
        Ok(())
    }
}

//! The history of a cluster's root key rotations: every change of the root or of the announced next
//! root, in order, with its signatures.
//!
//! Each key list carries the whole history. A node that was offline during a rotation, or that
//! starts from an old `root.pub`, therefore needs none of the intermediate lists, and any two lists
//! can be ordered regardless of how they arrive.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::key::{PublicKey, SecretKey, halves};

/// Most changes of roots and announcements in the life of a cluster. Further ones are refused: with
/// one replacement a year that is a generation of people.
pub const ROOT_CHANGES_MAX: usize = 32;

const DOMAIN: &str = "cairn 2026 root succession v1";

/// A change of the root, or of the announced next root, that is not valid. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RootError {
    /// A key that wants to be root, and was not announced.
    #[error("the key {key} is not the announced next root")]
    NotAnnounced {
        /// The digest of the key's 32 bytes.
        key: Digest,
    },
    /// Another next root may only be announced with the consent of the one announced now.
    #[error("changing the next root requires the signature of the announced one, {announced}")]
    NeedsBoth {
        /// The digest of the announced key's 32 bytes.
        announced: Digest,
    },
    /// A signature under a change does not match.
    #[error("change {position} of the root is not signed by its keys")]
    BadSignature {
        /// Which change, from 1.
        position: usize,
    },
    /// Neither the root nor the announcement is another one.
    #[error("this changes neither the root nor the announced next root")]
    Unchanged,
    /// The cluster has used up its changes.
    #[error("the limit of {ROOT_CHANGES_MAX} root changes is reached")]
    TooMany,
}

impl RootError {
    /// What to do about it.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NotAnnounced { .. } => "use the secret key that the list announces as next root",
            Self::NeedsBoth { .. } => {
                "sign with both: the present root's key and the announced one's"
            }
            Self::BadSignature { .. } => "the list was altered, or not made by `cairn keys`",
            Self::Unchanged => "name another key, or leave it as it is",
            Self::TooMany => "create a new cluster with `cairn keys new`",
        }
    }
}

/// What a public key is announced by: the plain digest of its 32 bytes.
#[must_use]
pub fn digest_of(key: &PublicKey) -> Digest {
    Digest::of(&key.to_bytes())
}

/// A signature whose key is known by its digest alone until it signs.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Consent {
    key: PublicKey,
    #[serde(with = "halves")]
    signature: [u8; 64],
}

/// One change. Who signs it is `root`; an announcement that replaces another one needs the
/// replaced key's consent too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Change {
    root: PublicKey,
    next: Option<Digest>,
    #[serde(with = "halves")]
    signature: [u8; 64],
    consent: Option<Consent>,
}

impl Change {
    fn says(&self) -> (PublicKey, Option<Digest>) {
        (self.root, self.next)
    }
}

/// How two histories of one cluster relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    /// The other goes on from here.
    Ahead,
    /// The other ends before this one.
    Behind,
    /// Both go on, differently.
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
    pub(super) fn knows(&self, key: &PublicKey) -> bool {
        self.origin == *key || self.changes.iter().any(|change| change.root == *key)
    }

    pub(super) fn relation(&self, other: &Lineage) -> Relation {
        let agree = |(ours, theirs): (&Change, &Change)| ours.says() == theirs.says();
        if self.origin != other.origin || !self.changes.iter().zip(&other.changes).all(agree) {
            return Relation::Forked;
        }
        match other.changes.len().cmp(&self.changes.len()) {
            std::cmp::Ordering::Less => Relation::Behind,
            std::cmp::Ordering::Equal => Relation::Same,
            std::cmp::Ordering::Greater => Relation::Ahead,
        }
    }

    /// Adds a change, signed by who is root after it.
    pub(super) fn change(
        &mut self,
        root: &SecretKey,
        next: Option<Digest>,
        announced: Option<&SecretKey>,
    ) -> Result<(), RootError> {
        let mut changed = self.clone();
        let consents = root.public() == self.root() && self.next().is_some();
        changed.changes.push(Change {
            root: root.public(),
            next,
            signature: [0; 64],
            consent: None,
        });
        let statement = changed.statement(changed.changes.len());
        if let Some(change) = changed.changes.last_mut() {
            change.signature = root.sign(DOMAIN, &statement).bytes;
            change.consent = announced.filter(|_| consents).map(|key| Consent {
                key: key.public(),
                signature: key.sign(DOMAIN, &statement).bytes,
            });
        }
        changed.check()?;
        *self = changed;
        Ok(())
    }

    /// What the signatures under change `count` cover: everything up to and with it, so that no
    /// change can be moved to another history.
    fn statement(&self, count: usize) -> Vec<u8> {
        let said: Vec<_> = self.changes[..count].iter().map(Change::says).collect();
        // Into memory: there is nothing that could fail.
        postcard::to_stdvec(&(self.origin, said)).unwrap_or_default()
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

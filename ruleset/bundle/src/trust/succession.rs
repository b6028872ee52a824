//! Decides which of two key lists wins.
//!
//! The lists of one cluster are totally ordered: by the length of the root succession, then by
//! serial, then by digest (for lists signed concurrently with the same serial). A node keeps the
//! highest list that it can verify from its current one, so all nodes converge despite reordered or
//! lost lists.
//!
//! A fork in the succession is never followed: the current root key alone cannot make nodes accept
//! a next root other than the announced one. Each node keeps the branch that it received first.
//!
//! A key list names the digest of the next root and carries all earlier roots, so an old `root.pub`
//! verifies every later list.

use cairn_merkle::Digest;

use super::lineage::Relation;
use super::{Keyring, SignedKeyList, TrustError};

/// What a received key list is to a node that has another.
#[derive(Clone, Debug)]
pub enum Succession {
    /// It stands from now on.
    Accept(Box<Keyring>),
    /// The node has this one, or a later one.
    Older,
    /// It is not to be believed; nothing changes.
    Refused(Refusal),
}

/// Why a received key list was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// It is of another cluster.
    #[error("the key list is for cluster {}, but this one is {}", theirs.short(), ours.short())]
    OtherCluster {
        /// The id of ours.
        ours: Digest,
        /// The id that the list carries.
        theirs: Digest,
    },
    /// Its root, or the next one that it announces, contradicts what was announced before.
    #[error("the key list's root or next root contradicts an earlier announcement")]
    Forked,
    /// A signature is missing or wrong, or the list breaks a rule.
    #[error(transparent)]
    Untrusted(#[from] TrustError),
}

impl Refusal {
    /// What to do about it.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::OtherCluster { .. } => "use the key directory of this cluster",
            Self::Forked => {
                "a root key was used outside `cairn keys root`: let the announced next root \
                 take over"
            }
            Self::Untrusted(error) => error.hint(),
        }
    }
}

/// Decides what `received` is to a node that believes `present`. Pure; at most some milliseconds,
/// whatever the list says.
#[must_use]
pub fn succession(present: &Keyring, received: &SignedKeyList) -> Succession {
    match judge(present, received) {
        Ok(Some(keyring)) => Succession::Accept(Box::new(keyring)),
        Ok(None) => Succession::Older,
        Err(refusal) => Succession::Refused(refusal),
    }
}

fn judge(present: &Keyring, received: &SignedKeyList) -> Result<Option<Keyring>, Refusal> {
    if present.signed() == received {
        return Ok(None);
    }
    let ours = present.lineage();
    let content = received.content(&ours.origin)?;
    let theirs = content.lineage.clone();
    if theirs.origin != ours.origin {
        let theirs = super::digest_of(&theirs.origin);
        return Err(Refusal::OtherCluster { ours: present.cluster(), theirs });
    }
    let keyring = Keyring::believe(content, received)?;
    let is_later = match ours.relation(&theirs) {
        Relation::Ahead => true,
        Relation::Behind => false,
        Relation::Forked => return Err(Refusal::Forked),
        Relation::Same => rank(&keyring) > rank(present),
    };
    Ok(is_later.then_some(keyring))
}

/// Where a list stands among all of its cluster, as one number: the same at every node. Lists with
/// one number are the same, but for a chance of 2⁻³². Says nothing of who signed it.
///
/// # Errors
/// `MalformedList`.
pub fn place(present: &Keyring, received: &SignedKeyList) -> Result<u64, TrustError> {
    let content = received.content(&present.lineage().origin)?;
    let changes = content.lineage.changes.len() as u64;
    let Digest([a, b, c, d, ..]) = Digest::of(&received.signed.list);
    let serial = content.list.serial.min((1 << 24) - 1);
    Ok(changes << 56 | serial << 32 | u64::from(u32::from_be_bytes([a, b, c, d])))
}

fn rank(keyring: &Keyring) -> (u64, Digest) {
    (keyring.list().serial, Digest::of(&keyring.signed().signed.list))
}

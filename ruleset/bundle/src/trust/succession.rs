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

/// The result of comparing a received key list with the current one.
#[derive(Clone, Debug)]
pub enum Succession {
    /// The received list is valid and supersedes the current one.
    Accept(Box<Keyring>),
    /// The received list is the same as the current one, or older.
    Older,
    /// The received list failed verification.
    Refused(Refusal),
}

/// The reason for rejecting a received key list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The list belongs to another cluster.
    #[error("the key list is for cluster {}, but this one is {}", theirs.short(), ours.short())]
    OtherCluster {
        /// The local cluster's id.
        ours: Digest,
        /// The id that the list carries.
        theirs: Digest,
    },
    /// The list's root or next root contradicts an earlier announcement.
    #[error("the key list's root or next root contradicts an earlier announcement")]
    Forked,
    /// A signature is missing or wrong, or the list is invalid.
    #[error(transparent)]
    Untrusted(#[from] TrustError),
}

impl Refusal {
    /// Returns advice on fixing the error.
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

/// Decides whether `received` supersedes the current list. Has no side effects, and takes at most a few
/// milliseconds for any input.
#[must_use]
pub fn succession(current: &Keyring, received: &SignedKeyList) -> Succession {
    match evaluate(current, received) {
        Ok(Some(keyring)) => Succession::Accept(Box::new(keyring)),
        Ok(None) => Succession::Older,
        Err(refusal) => Succession::Refused(refusal),
    }
}

fn evaluate(current: &Keyring, received: &SignedKeyList) -> Result<Option<Keyring>, Refusal> {
    if current.signed() == received {
        return Ok(None);
    }
    let ours = current.lineage();
    let content = received.decode_content(&ours.origin)?;
    let theirs = content.lineage.clone();
    if theirs.origin != ours.origin {
        let theirs = super::digest_of(&theirs.origin);
        return Err(Refusal::OtherCluster { ours: current.cluster(), theirs });
    }
    let keyring = Keyring::verify_list(content, received)?;
    let is_later = match ours.relation(&theirs) {
        Relation::Ahead => true,
        Relation::Behind => false,
        Relation::Forked => return Err(Refusal::Forked),
        Relation::Same => rank(&keyring) > rank(current),
    };
    Ok(is_later.then_some(keyring))
}

/// Returns a list's sort key among the lists of its cluster, which is the same on every node. Distinct lists
/// collide with probability at most 2⁻³². Does not verify signatures.
///
/// # Errors
/// `MalformedList`.
pub fn place(current: &Keyring, received: &SignedKeyList) -> Result<u64, TrustError> {
    let content = received.decode_content(&current.lineage().origin)?;
    let changes = content.lineage.changes.len() as u64;
    let Digest([a, b, c, d, ..]) = Digest::of(&received.signed.list);
    let serial = content.list.serial.min((1 << 24) - 1);
    Ok(changes << 56 | serial << 32 | u64::from(u32::from_be_bytes([a, b, c, d])))
}

fn rank(keyring: &Keyring) -> (u64, Digest) {
    (keyring.list().serial, Digest::of(&keyring.signed().signed.list))
}

//! The reasons for which signed data fails verification.

use crate::key::KeyId;

use super::Role;

/// Why something signed is not believed. It was not acted on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// A key that the root did not list, or that it revoked: what such a key signed stays valid only
    /// where the key list names it.
    #[error("key {key} is not in the key list, or was revoked")]
    UnknownKey {
        /// The key.
        key: KeyId,
    },
    /// A listed key that may not do this.
    #[error("key {key} does not have the role {role:?}")]
    WrongRole {
        /// The key.
        key: KeyId,
        /// The role that was needed.
        role: Role,
    },
    /// The signature does not match the bytes, the domain or the key.
    #[error("the signature of key {key} does not match")]
    BadSignature {
        /// The key.
        key: KeyId,
    },
    /// Signatures must be in ascending order of their keys, each key once.
    #[error("the signature of key {key} is repeated or out of order")]
    Order {
        /// The key.
        key: KeyId,
    },
    /// Fewer keys signed than the role demands.
    #[error("{have} of {need} signatures for the role {role:?}")]
    TooFew {
        /// The role.
        role: Role,
        /// How many were there.
        have: usize,
        /// How many are needed.
        need: usize,
    },
    /// More signatures than anything may carry.
    #[error("{actual} signatures, limit {max}")]
    TooMany {
        /// How many.
        actual: usize,
        /// The limit.
        max: usize,
    },
    /// The key list does not decode, or breaks a rule of its own.
    #[error("invalid key list: {reason}")]
    MalformedList {
        /// What is wrong.
        reason: String,
    },
}

impl TrustError {
    /// What to do about it.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::UnknownKey { .. } => "have the root key sign a key list that names this key",
            Self::WrongRole { .. } => "sign with a key that has the role, or extend the key list",
            Self::BadSignature { .. } => "it was altered after signing, or signed for another use",
            Self::Order { .. } => "write each key's signature once, sorted by key",
            Self::TooFew { .. } => {
                "collect more signatures, or lower the threshold in the key list"
            }
            Self::TooMany { .. } => "keep only the signatures that the threshold needs",
            Self::MalformedList { .. } => "export the key list again with the root key",
        }
    }

    pub(super) fn malformed(reason: impl ToString) -> TrustError {
        TrustError::MalformedList { reason: reason.to_string() }
    }
}

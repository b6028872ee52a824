//! The reasons for which signed data fails verification.

use crate::key::KeyId;

use super::Role;

/// A signature verification error. The signed data was not acted on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// The key is not listed, or it is revoked and the key list does not exempt this digest.
    #[error("key {key} is not in the key list, or was revoked")]
    UnknownKey {
        /// Id of the signing key.
        key: KeyId,
    },
    /// The key is listed but does not have the required role.
    #[error("key {key} does not have the role {role:?}")]
    WrongRole {
        /// Id of the signing key.
        key: KeyId,
        /// The role that was needed.
        role: Role,
    },
    /// The signature does not match the bytes, the domain or the key.
    #[error("the signature of key {key} does not match")]
    BadSignature {
        /// Id of the signing key.
        key: KeyId,
    },
    /// Signatures must be in ascending order of their keys, each key once.
    #[error("the signature of key {key} is repeated or out of order")]
    Order {
        /// Id of the duplicate or misplaced key.
        key: KeyId,
    },
    /// There are fewer signatures than the role's threshold.
    #[error("{have} of {need} signatures for the role {role:?}")]
    TooFew {
        /// The required role.
        role: Role,
        /// Number of signatures present.
        have: usize,
        /// Number of signatures required.
        need: usize,
    },
    /// The number of signatures exceeds the limit.
    #[error("{actual} signatures, limit {max}")]
    TooMany {
        /// Number of signatures present.
        actual: usize,
        /// Maximum number of signatures.
        max: usize,
    },
    /// The key list does not decode or fails validation.
    #[error("invalid key list: {reason}")]
    MalformedList {
        /// Description of the problem.
        reason: String,
    },
}

impl TrustError {
    /// Returns advice on fixing the error.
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

//! Key lists of format 1: a bare [`KeyList`]. They are signed, so they cannot be migrated.

use crate::key::{PublicKey, SecretKey};

use super::signed::take_all;
use super::{Draft, KEY_LIST_FORMAT, KeyList, Role, SignedKeyList, TrustError};

/// Decodes a list without verifying it. It has no root history, so `root` becomes its origin.
pub(super) fn decode(root: &PublicKey, list: &[u8]) -> Result<Draft, TrustError> {
    Ok(Draft::of(*root, take_all(list)?))
}

impl SignedKeyList {
    /// Signs `list` with the root key in format 1. Use a [`Draft`] for revocations, scopes and root rotation.
    ///
    /// # Errors
    /// `MalformedList` if the list is invalid or uses a role that format 1 does not support.
    pub fn sign(root: &SecretKey, list: &KeyList) -> Result<SignedKeyList, TrustError> {
        list.check()?;
        if list.entries.iter().any(|entry| entry.roles.contains(&Role::Bridge)) {
            return Err(TrustError::malformed("the bridge role requires key list format 2"));
        }
        let list = postcard::to_vec(list).map_err(TrustError::malformed)?;
        SignedKeyList::seal(KEY_LIST_FORMAT, root, list)
    }
}

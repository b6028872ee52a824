//! A cache of verified signatures. A channel's record includes earlier directives, which arrive again with
//! each later one, from every peer and from the coordinator. The cache avoids verifying them again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_bundle::trust::{Keyring, Role};
use cairn_merkle::Digest;

use super::Signed;

/// Capacity of the cache, which is cleared when full.
const ENTRIES_MAX: usize = 1_024;

/// The signatures verified under one key list. A new key list invalidates the cache.
#[derive(Default)]
pub(super) struct SignatureCache(Mutex<Option<(Arc<Keyring>, BTreeSet<Digest>)>>);

/// Hashes every input that determines whether a signature is valid under a key list.
pub(super) fn cache_key(role: Role, signed: &Signed<'_>, digest: &Digest) -> Digest {
    let (domain, signature) = (signed.domain.as_bytes(), &signed.signature.0);
    let parts = [&[role as u8][..], domain, signed.signer, signature, signed.bytes, &digest.0];
    Digest::derive("cairn 2026 believed signature v1", &parts)
}

impl SignatureCache {
    pub(super) fn contains(&self, keyring: &Arc<Keyring>, key: &Digest) -> bool {
        let cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cache
            .as_ref()
            .is_some_and(|(list, entries)| Arc::ptr_eq(list, keyring) && entries.contains(key))
    }

    pub(super) fn insert(&self, keyring: &Arc<Keyring>, key: Digest) {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match cache.as_mut() {
            Some((list, entries)) if Arc::ptr_eq(list, keyring) && entries.len() < ENTRIES_MAX => {
                entries.insert(key);
            }
            _ => *cache = Some((keyring.clone(), BTreeSet::from([key]))),
        }
    }
}

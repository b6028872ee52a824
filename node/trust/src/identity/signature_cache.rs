//! A cache of verified signatures. A channel's record includes earlier directives, which arrive again with
//! each later one, from every peer and from the coordinator. The cache avoids verifying them again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_bundle::trust::{Keyring, Role};
use cairn_merkle::Digest;

use super::Signed;

/// Most that are remembered. When full, all are forgotten.
const BELIEVED_MAX: usize = 1_024;

/// What one key list lets believe: another one begins anew.
#[derive(Default)]
pub(super) struct Believed(Mutex<Option<(Arc<Keyring>, BTreeSet<Digest>)>>);

/// Everything that decides whether a signature holds under a key list.
pub(super) fn claim(role: Role, signed: &Signed<'_>, digest: &Digest) -> Digest {
    let (domain, signature) = (signed.domain.as_bytes(), &signed.signature.0);
    let parts = [&[role as u8][..], domain, signed.by, signature, signed.bytes, &digest.0];
    Digest::derive("cairn 2026 believed signature v1", &parts)
}

impl Believed {
    pub(super) fn holds(&self, keyring: &Arc<Keyring>, claim: &Digest) -> bool {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known
            .as_ref()
            .is_some_and(|(list, held)| Arc::ptr_eq(list, keyring) && held.contains(claim))
    }

    pub(super) fn remember(&self, keyring: &Arc<Keyring>, claim: Digest) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match known.as_mut() {
            Some((list, held)) if Arc::ptr_eq(list, keyring) && held.len() < BELIEVED_MAX => {
                held.insert(claim);
            }
            _ => *known = Some((keyring.clone(), BTreeSet::from([claim]))),
        }
    }
}

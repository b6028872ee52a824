//! An uploaded bundle while it arrives. Each fragment is verified and put on disk before the next one, so
//! memory does not grow with the bundle.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_bundle::bundle_error::BundleError;
use cairn_bundle::content::chunk;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::manifest::{FragmentEntry, FragmentKind};
use cairn_bundle::whitelist;
use cairn_gossip::{BlobRef, BundleHead, Verify as _};
use cairn_merkle::Digest;
use cairn_store::{Spool, Store, StoreError};
use cairn_trust::identity::{Verifier, blobs_of};
use cairn_types::text::with_sources;

use crate::agent::interface::error::AddBundleError;
use crate::agent::interface::event::Upload;

/// Maximum size of the fragments kept in memory, from which the replica builds patches. The rest is spooled.
const MEMORY_BYTES_MAX: usize = 1 << 20;

/// An upload whose head and envelope are verified. Its methods hash and do disk I/O, so call them on a
/// blocking thread. Dropping it removes its temporary files.
pub struct Intake {
    store: Store,
    upload: Upload,
    /// The manifest entries of each fragment, removed when the fragment arrives.
    entries: BTreeMap<Digest, Vec<FragmentEntry>>,
    total_bytes: u64,
    memory_bytes: usize,
}

impl Intake {
    pub(crate) fn open(
        verifier: &Verifier,
        store: Store,
        head: BundleHead,
        envelope: Bytes,
    ) -> Result<Intake, AddBundleError> {
        let decoded =
            Envelope::decode(&envelope).map_err(|e| rejected("bundle.format", e.to_string()))?;
        let (digest, expected) = (decoded.digest(), head.bundle.digest);
        if digest != expected {
            let reason =
                format!("the head names digest {expected}, but the envelope has digest {digest}");
            return Err(rejected("bundle.head", reason));
        }
        verifier.head(&head).map_err(|e| rejected("bundle.head", e.to_string()))?;
        let manifest = verifier.open(&decoded).map_err(|error| match error {
            BundleError::Untrusted(reason) => rejected("bundle.signature", reason.to_string()),
            error => rejected("bundle.format", format!("{error}; {}", error.hint())),
        })?;
        let expected = (&head.ruleset, &head.bundle.version, u64::from(head.bundle.envelope_bytes));
        let found = (&manifest.ruleset, &manifest.version, envelope.len() as u64);
        if expected != found {
            let reason = format!("the head specifies {expected:?}, but the bundle is {found:?}");
            return Err(rejected("bundle.head", reason));
        }
        let (refs, total_bytes) = (blobs_of(&manifest), manifest.total_bytes());
        store.check_space(envelope.len() + total_bytes as usize).map_err(store_error)?;
        let mut entries = BTreeMap::<_, Vec<_>>::new();
        for entry in manifest.fragments {
            entries.entry(entry.digest).or_default().push(entry);
        }
        let upload = Upload { head, envelope, blobs: Vec::new(), spool: None, refs, trace: None };
        Ok(Intake { store, upload, entries, total_bytes, memory_bytes: 0 })
    }

    /// Returns the bundle's distinct fragments, in the order that an upload's indexes refer to.
    pub fn fragments(&self) -> &[BlobRef] {
        &self.upload.refs
    }

    /// Adds a fragment. Fails if it is not in the manifest, contains disallowed code, or cannot be written.
    pub fn add(&mut self, bytes: Vec<u8>) -> Result<(), AddBundleError> {
        self.accept(Digest::of(&bytes), bytes.into())
    }

    /// Like [`Intake::add`], but reads from this node's store. Returns false if it has no intact copy.
    pub fn reuse(&mut self, digest: Digest) -> Result<bool, AddBundleError> {
        // A spool forces a write even if the replica has the bundle, because the read below may remove a
        // corrupt file.
        self.spool();
        match self.store.fragment(&digest) {
            Ok(Some(bytes)) => self.accept(digest, bytes).map(|()| true),
            Ok(None) => Ok(false),
            Err(error) => {
                tracing::warn!(%error, "cannot read a stored fragment; the upload replaces it");
                Ok(false)
            }
        }
    }

    fn accept(&mut self, digest: Digest, bytes: Bytes) -> Result<(), AddBundleError> {
        let Some(entries) = self.entries.get_mut(&digest).map(std::mem::take) else {
            let reason = format!("the upload contains {digest}, which is not in its manifest");
            return Err(rejected("bundle.extra", reason));
        };
        for FragmentEntry { name, kind, length_bytes, .. } in &entries {
            let actual = bytes.len();
            if actual as u64 != u64::from(*length_bytes) {
                let reason = format!(
                    "fragment {name:?} is {actual} bytes, but the manifest specifies {length_bytes}"
                );
                return Err(rejected("bundle.length", reason));
            }
            if *kind == FragmentKind::Code {
                let verified = whitelist::prove(&bytes);
                verified.map_err(|e| rejected("bundle.code", format!("fragment {name:?}: {e}")))?;
            }
        }
        // Ignore a duplicate fragment.
        let Some(entry) = entries.first() else { return Ok(()) };
        // A large version's chunks would only push the rules out of the replica's small cache.
        if (self.is_large() && chunk::is_chunk(entry))
            || self.memory_bytes + bytes.len() > MEMORY_BYTES_MAX
        {
            return self.spool().add(digest, &bytes).map_err(store_error);
        }
        self.memory_bytes += bytes.len();
        self.upload.blobs.push((digest, bytes));
        Ok(())
    }

    fn spool(&mut self) -> &mut Spool {
        self.upload.spool.get_or_insert_with(|| self.store.spool())
    }

    pub(crate) fn head(&self) -> &BundleHead {
        &self.upload.head
    }

    pub(crate) fn is_large(&self) -> bool {
        self.total_bytes > MEMORY_BYTES_MAX as u64
    }

    /// Returns the upload, if every fragment has arrived.
    pub(crate) fn finish(self) -> Result<Upload, AddBundleError> {
        match self.entries.into_values().flatten().next() {
            Some(FragmentEntry { name, digest, .. }) => {
                Err(AddBundleError::MissingFragment { name, digest })
            }
            None => Ok(self.upload),
        }
    }
}

fn rejected(code: &str, reason: String) -> AddBundleError {
    AddBundleError::Rejected { code: code.into(), reason }
}

fn store_error(error: StoreError) -> AddBundleError {
    AddBundleError::DiskFull { reason: with_sources(&error) }
}

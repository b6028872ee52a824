//! Envelopes and fragments: files named by digest, and verified whenever they are read in full.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::str::FromStr;

use bytes::Bytes;
use cairn_gossip::{BlobRef, StoredBundle};
use cairn_merkle::Digest;

use crate::dir::{StateDir, sync_dir};
use crate::error::StoreError;

/// Maximum total size of the fragments hashed at startup: three bundles of the largest size. The rest are
/// verified when they are loaded.
const CHECKED_BYTES_MAX: u64 = 192 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Bundle,
    Fragment,
}

impl Kind {
    pub(super) fn folder(self) -> &'static str {
        match self {
            Kind::Bundle => "bundles",
            Kind::Fragment => "fragments",
        }
    }
}

/// Verifies that an envelope matches the digest and has a trusted signature. Returns its fragments.
pub type OpenEnvelope<'a> = &'a dyn Fn(&Digest, &[u8]) -> Result<Vec<BlobRef>, String>;

impl StateDir {
    /// Returns the path of a fragment, which may not exist.
    pub fn fragment_path(&self, digest: &Digest) -> PathBuf {
        self.content_path(Kind::Fragment, digest)
    }

    pub(super) fn content_path(&self, kind: Kind, digest: &Digest) -> PathBuf {
        self.root().join(kind.folder()).join(digest.to_string())
    }

    /// Writes content under its digest. The directory entry is durable once the folder is synced.
    pub(super) fn put(&self, kind: Kind, digest: &Digest, bytes: &[u8]) -> Result<(), StoreError> {
        self.write_atomic(&self.content_path(kind, digest), bytes)
    }

    pub(super) fn sync(&self, kind: Kind) -> Result<(), StoreError> {
        sync_dir(&self.root().join(kind.folder()))
    }

    pub(super) fn remove(&self, kind: Kind, digest: &Digest) -> Result<(), StoreError> {
        remove_if_exists(self.content_path(kind, digest))
    }

    /// Removes the machine code of a deleted fragment. A cache shared between agents is left alone.
    pub(super) fn remove_code(&self, digest: &Digest) -> Result<(), StoreError> {
        let Ok(engines) = fs::read_dir(self.root().join("code")) else { return Ok(()) };
        for engine in engines.flatten() {
            remove_if_exists(engine.path().join(format!("{digest}.cwasm")))?;
        }
        Ok(())
    }

    /// Reads an envelope; `None` if it is not stored. The caller must verify its digest.
    pub(super) fn envelope(&self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        read(self.content_path(Kind::Bundle, digest))
    }

    /// Reads a fragment and verifies its digest. A corrupt one is removed, so that the next start fetches it.
    pub(super) fn fragment(&self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        let Some(bytes) = read(self.content_path(Kind::Fragment, digest))? else { return Ok(None) };
        let actual = Digest::of(&bytes);
        if actual == *digest {
            return Ok(Some(bytes));
        }
        self.remove(Kind::Fragment, digest)?;
        Err(StoreError::BlobDamaged { expected: *digest, actual })
    }

    /// Reads an unverified byte range of an envelope or fragment, and returns it with the total length.
    pub(super) fn read_range(
        &self,
        digest: &Digest,
        offset: u32,
        length: u32,
    ) -> Result<Option<(u32, Bytes)>, StoreError> {
        for kind in [Kind::Bundle, Kind::Fragment] {
            let path = self.content_path(kind, digest);
            let file = match File::open(&path) {
                Ok(file) => file,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(source) => return Err(StoreError::Io { action: "open", path, source }),
            };
            let meta = file.metadata().map_err(StoreError::io("inspect", &path))?;
            // The store never writes a file this large.
            let Ok(total) = u32::try_from(meta.len()) else { return Ok(None) };
            let count = length.min(total.saturating_sub(offset));
            let mut bytes = vec![0; count as usize];
            file.read_exact_at(&mut bytes, u64::from(offset))
                .map_err(StoreError::io("read", &path))?;
            return Ok(Some((total, Bytes::from(bytes))));
        }
        Ok(None)
    }

    /// Returns the valid content found at startup. Invalid files are removed, and fetched again from peers.
    pub(super) fn recover(
        &self,
        open: OpenEnvelope<'_>,
    ) -> Result<(Vec<StoredBundle>, BTreeMap<Digest, u32>), StoreError> {
        let mut bundles = Vec::new();
        let mut referenced = BTreeMap::new();
        for (digest, path) in self.list(Kind::Bundle)? {
            let bytes = read(path)?.unwrap_or_default();
            match (open(&digest, &bytes), u32::try_from(bytes.len())) {
                (Ok(blobs), Ok(envelope_bytes)) => {
                    referenced.extend(blobs.iter().map(|blob| (blob.digest, blob.length_bytes)));
                    bundles.push(StoredBundle { digest, envelope_bytes, blobs });
                }
                (opened, _) => {
                    let reason = opened.err().unwrap_or_else(|| "too long".to_owned());
                    tracing::warn!(%digest, reason, "removed an invalid envelope");
                    self.remove(Kind::Bundle, &digest)?;
                }
            }
        }
        let mut blobs = BTreeMap::new();
        let mut checked_bytes = 0;
        for (digest, path) in self.list(Kind::Fragment)? {
            let length = fs::metadata(&path).map_err(StoreError::io("inspect", &path))?.len();
            let Some(&expected) = referenced.get(&digest) else {
                // Left behind by a removal that a crash cut short.
                self.remove(Kind::Fragment, &digest)?;
                continue;
            };
            let mut is_valid = length == u64::from(expected);
            if is_valid && checked_bytes + length <= CHECKED_BYTES_MAX {
                checked_bytes += length;
                is_valid = read(path)?.is_some_and(|bytes| Digest::of(&bytes) == digest);
            }
            if is_valid {
                blobs.insert(digest, expected);
            } else {
                tracing::warn!(%digest, length, expected, "removed a corrupt fragment");
                self.remove(Kind::Fragment, &digest)?;
            }
        }
        Ok((bundles, blobs))
    }

    fn list(&self, kind: Kind) -> Result<Vec<(Digest, PathBuf)>, StoreError> {
        let folder = self.root().join(kind.folder());
        let mut found = Vec::new();
        for entry in fs::read_dir(&folder).map_err(StoreError::io("list", &folder))? {
            let path = entry.map_err(StoreError::io("list", &folder))?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            // Ignore files that are not named by a digest.
            if let Some(digest) = name.and_then(|name| Digest::from_str(name).ok()) {
                found.push((digest, path));
            }
        }
        found.sort();
        Ok(found)
    }
}

pub(super) fn remove_if_exists(path: PathBuf) -> Result<(), StoreError> {
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StoreError::Io { action: "remove", path, source: error })
        }
        _ => Ok(()),
    }
}

pub(super) fn read(path: PathBuf) -> Result<Option<Bytes>, StoreError> {
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(StoreError::Io { action: "open", path, source }),
    };
    let mut bytes = Vec::new();
    // Nothing we store is longer; a longer file fails its digest instead of filling memory.
    file.take(cairn_gossip::head::BUNDLE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(StoreError::io("read", &path))?;
    Ok(Some(Bytes::from(bytes)))
}

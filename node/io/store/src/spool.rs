//! The fragments of a bundle that is still arriving, kept on disk so that they need no memory.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_merkle::Digest;

use crate::Store;
use crate::content::{Kind, read, remove_if_exists};
use crate::dir::{StateDir, write_new};
use crate::error::StoreError;
use crate::swap::SwapFile;

/// Fsynced files in `tmp/`. The writer moves them into the store with the [`crate::Persist`] that carries
/// them; dropping the spool removes them. All methods block on disk I/O.
#[derive(Debug)]
pub struct Spool {
    dir: Arc<StateDir>,
    swap: Arc<SwapFile>,
    files: Vec<(Digest, PathBuf)>,
}

impl Store {
    pub fn spool(&self) -> Spool {
        Spool { dir: self.inner.dir.clone(), swap: self.inner.swap.clone(), files: Vec::new() }
    }
}

impl Spool {
    /// Adds a fragment that the caller has verified. If the store has the same bytes, the spool hard-links
    /// that file, so that the content survives the removal of the bundles that use it.
    pub fn add(&mut self, digest: Digest, bytes: &[u8]) -> Result<(), StoreError> {
        let (path, stored) = (self.dir.temp_path(), self.dir.fragment_path(&digest));
        self.files.push((digest, path.clone()));
        // A file that is missing, damaged or on a file system without links is written instead.
        let is_stored = matches!(read(stored.clone()), Ok(Some(stored)) if stored == bytes);
        match is_stored && fs::hard_link(&stored, &path).is_ok() {
            true => Ok(()),
            false => {
                self.swap.add_content(bytes.len());
                self.swap.make_room();
                write_new(&path, bytes)
            }
        }
    }

    /// Renames the files to their final paths. The renames are durable once the directory is fsynced.
    pub(super) fn install(&self) -> Result<(), StoreError> {
        self.files.iter().try_for_each(|(digest, path)| {
            let target = self.dir.content_path(Kind::Fragment, digest);
            fs::rename(path, &target).map_err(StoreError::io("rename into", &target))
        })
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Also needed after `install`: renaming a hard link onto its own file leaves both names.
        for (_, path) in self.files.drain(..) {
            if let Err(error) = remove_if_exists(path) {
                tracing::warn!(%error, "cannot remove a temporary file; the next start removes it");
            }
        }
    }
}

//! The fragments of a bundle that is still arriving, kept on disk so that they need no memory.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_merkle::Digest;

use crate::Store;
use crate::content::{Kind, read, remove_if_there};
use crate::dir::{StateDir, write_new};
use crate::error::StoreError;

/// Synced files in `tmp/`. The writer moves them into place with the [`crate::Persist`] that carries them;
/// dropping the spool removes them. All methods wait for the disk.
#[derive(Debug)]
pub struct Spool {
    dir: Arc<StateDir>,
    files: Vec<(Digest, PathBuf)>,
}

impl Store {
    /// An empty spool.
    pub fn spool(&self) -> Spool {
        Spool { dir: self.inner.dir.clone(), files: Vec::new() }
    }
}

impl Spool {
    /// Adds a fragment that the caller has verified. If the store has the same bytes, the spool keeps a link to
    /// that file, which survives the removal of the bundles that have it.
    pub fn add(&mut self, digest: Digest, bytes: &[u8]) -> Result<(), StoreError> {
        let (path, stored) = (self.dir.temp_path(), self.dir.fragment_path(&digest));
        self.files.push((digest, path.clone()));
        // A file that is missing, damaged or on a file system without links is written instead.
        let is_stored = matches!(read(stored.clone()), Ok(Some(stored)) if stored == bytes);
        match is_stored && fs::hard_link(&stored, &path).is_ok() {
            true => Ok(()),
            false => write_new(&path, bytes),
        }
    }

    /// Gives the files their names, which are durable once their folder was synced.
    pub(super) fn place(&self) -> Result<(), StoreError> {
        self.files.iter().try_for_each(|(digest, path)| {
            let target = self.dir.content(Kind::Fragment, digest);
            fs::rename(path, &target).map_err(StoreError::io("rename into", &target))
        })
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Also after `place`: renaming a link onto its own file leaves both names.
        for (_, path) in self.files.drain(..) {
            if let Err(error) = remove_if_there(path) {
                tracing::warn!(%error, "cannot remove a temporary file; the next start removes it");
            }
        }
    }
}

//! Detects changes to a bundle file by polling its metadata.
//!
//! The file is never mapped or kept open, so it can be replaced on every platform.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::platform::{FileId, file_id};
use crate::{Error, Result};

type Stamp = (FileId, u64, Option<SystemTime>);

/// Number of polls for which an unusable file must stay unchanged before the error is reported. Until then, a
/// tool may still be writing the file in place.
const SETTLE_POLLS: u32 = 5;

/// The file that a version was read from.
#[derive(Clone, Debug)]
pub(crate) struct BundleFile {
    /// Absolute, because a game may change its working directory.
    path: PathBuf,
    stamp: Option<Stamp>,
    /// Failed load attempts since `stamp` changed; `None` if no further attempt is due.
    failures: Option<u32>,
}

impl BundleFile {
    /// Call this before reading the file, so that no change is missed.
    pub(crate) fn new(path: &Path) -> BundleFile {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        BundleFile { stamp: stamp(&path), path, failures: None }
    }

    /// Calls `load` if the file has changed. A missing file is not a change.
    ///
    /// # Errors
    /// The error of `load`, once for each state of the file.
    pub(crate) fn poll<T>(&mut self, load: impl FnOnce(&Path) -> Result<T>) -> Result<Option<T>> {
        let Some(now) = stamp(&self.path) else { return Ok(None) };
        if self.stamp.replace(now) != Some(now) {
            self.failures = Some(0);
        }
        let Some(failures) = self.failures.take() else { return Ok(None) };
        load(&self.path).map(Some).or_else(|error| {
            // A lock or a permission can go away without a change to the stamp.
            if failures < SETTLE_POLLS || matches!(error, Error::Read { .. }) {
                self.failures = Some(failures.saturating_add(1));
            }
            if failures == SETTLE_POLLS { Err(error) } else { Ok(None) }
        })
    }
}

fn stamp(path: &Path) -> Option<Stamp> {
    let metadata = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_file)?;
    Some((file_id(&metadata), metadata.len(), metadata.modified().ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_persistent_failure_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("bundle");
        let mut file = BundleFile::new(&path);
        let locked = |path: &Path| -> Result<()> {
            Err(Error::Read { path: path.into(), source: std::io::Error::other("locked") })
        };
        for (text, polls, errors) in
            [("a", SETTLE_POLLS, 0), ("ab", SETTLE_POLLS, 0), ("abc", 20, 1)]
        {
            std::fs::write(&path, text).unwrap();
            assert_eq!((0..polls).filter(|_| file.poll(locked).is_err()).count(), errors);
        }
        let mut loads = || file.poll(|_| Ok(())).unwrap().is_some();
        assert_eq!([loads(), loads()], [true, false]);
        std::fs::remove_file(&path).unwrap();
        assert!(!loads());
    }
}

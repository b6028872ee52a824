//! File access on Windows.

use std::fs::{self, DirEntry, File, Metadata};
use std::io;
use std::os::windows::fs::MetadataExt as _;
use std::path::Path;

// Canonical paths begin with `\\?\`, which users and most tools do not know.
pub(crate) use dunce::simplified;

/// The times of creation and of the last write.
pub(crate) type Revision = (u64, u64);

pub(crate) fn revision(metadata: &Metadata) -> Revision {
    (metadata.creation_time(), metadata.last_write_time())
}

/// The metadata of an entry, without following a link. The copy in an NTFS directory may be stale.
pub(crate) fn metadata(entry: &DirEntry) -> io::Result<Metadata> {
    fs::symlink_metadata(entry.path())
}

/// Opens a file for reading; `None` for a link or a folder. `FILE_FLAG_OPEN_REPARSE_POINT` would do that in
/// one step, but would also keep OneDrive from downloading the file.
pub(crate) fn open(path: &Path) -> io::Result<Option<File>> {
    fs::symlink_metadata(path)?.is_file().then(|| File::open(path)).transpose()
}

//! File access on Linux and macOS.

use std::fs::{DirEntry, File, Metadata, OpenOptions};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::OFlags;

/// The inode and its change time.
pub(crate) type Revision = (u64, i64, i64);

pub(crate) fn revision(metadata: &Metadata) -> Revision {
    (metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
}

/// The metadata of an entry, without following a link.
pub(crate) fn metadata(entry: &DirEntry) -> std::io::Result<Metadata> {
    entry.metadata()
}

/// A canonical path as users write it.
pub(crate) fn simplified(path: &Path) -> &Path {
    path
}

/// Opens a file for reading, without blocking on a FIFO. Returns `None` for a symbolic link or socket.
pub(crate) fn open(path: &Path) -> std::io::Result<Option<File>> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    // `custom_flags` takes a signed C integer. The flags use only its low bits.
    let flags = flags.bits().cast_signed();
    match OpenOptions::new().read(true).custom_flags(flags).open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) => match error.raw_os_error().map(rustix::io::Errno::from_raw_os_error) {
            Some(rustix::io::Errno::LOOP | rustix::io::Errno::NXIO) => Ok(None),
            _ => Err(error),
        },
    }
}

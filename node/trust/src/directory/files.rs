//! File access in a trust directory: bounded reads, owner-only permissions for secrets, and atomic
//! replacement.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use zeroize::Zeroizing;

use super::TrustDirError;
use super::error::{content, file};

/// Largest file that is read from a trust directory.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The content of a file that is no secret.
///
/// # Errors
/// `File`, or `Content` when it is longer than 64 KiB.
pub fn read(path: &Path) -> Result<Vec<u8>, TrustDirError> {
    read_from(File::open(path).map_err(|error| file(path, &error))?, path)
}

/// The content of a file that only its owner may read.
///
/// Kubernetes mounts a secret as root's and lets a pod read it by its group (`fsGroup`). So the
/// group may read a file that is not our own: that is how we read it ourselves.
///
/// # Errors
/// `File`, `Exposed`, or `Content` when it is longer than 64 KiB.
pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>, TrustDirError> {
    let source = File::open(path).map_err(|error| file(path, &error))?;
    // Of the file that is read, whatever the path names by now.
    let about = source.metadata().map_err(|error| file(path, &error))?;
    let mode = about.permissions().mode() & 0o777;
    let own = about.uid() == rustix::process::geteuid().as_raw();
    if mode & if own { 0o077 } else { 0o037 } != 0 {
        return Err(TrustDirError::Exposed { path: path.to_owned(), mode });
    }
    read_from(source, path).map(Zeroizing::new)
}

fn read_from(source: File, path: &Path) -> Result<Vec<u8>, TrustDirError> {
    // Into its final size: a vector that grows leaves copies of a secret behind.
    let length = source.metadata().map_or(0, |about| about.len()).min(FILE_BYTES_MAX);
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 1);
    let read = source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| file(path, &error))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(content(path, &format!("more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Creates a file of mode 0600 that did not exist, and fsyncs it.
pub(super) fn create(path: &Path, bytes: &[u8]) -> Result<(), TrustDirError> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut target| target.write_all(bytes).and_then(|()| target.sync_all()))
        .map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => TrustDirError::Exists { path: path.to_owned() },
            _ => refused(path, &error),
        })
}

/// Gives a file other bytes: whoever reads it sees the old ones or the new ones, also after a
/// crash. It keeps its owner and its permissions; one that was not there gets mode 0600.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), TrustDirError> {
    let failed = |error: io::Error| refused(path, &error);
    // The file itself, where the name is a link to it.
    let real = match path.canonicalize() {
        Err(error) if error.kind() == ErrorKind::NotFound => path.to_owned(),
        real => real.map_err(failed)?,
    };
    let folder = real.parent().unwrap_or(Path::new("/"));
    let mut target = tempfile::NamedTempFile::new_in(folder).map_err(failed)?;
    target.write_all(bytes).map_err(failed)?;
    if let Ok(before) = fs::metadata(&real) {
        let made = target.as_file().metadata().map_err(failed)?;
        if (made.uid(), made.gid()) != (before.uid(), before.gid()) {
            let owned = fchown(target.as_file(), Some(before.uid()), Some(before.gid()));
            owned.map_err(failed)?;
        }
        // After the owner: changing that one takes permissions away.
        target.as_file().set_permissions(before.permissions()).map_err(failed)?;
    }
    target.as_file().sync_all().map_err(failed)?;
    target.persist(&real).map_err(|error| failed(error.error))?;
    sync(folder)
}

/// Makes the names in a directory durable.
pub(super) fn sync(dir: &Path) -> Result<(), TrustDirError> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| file(dir, &error))
}

/// Keeps other processes from changing the directory until it is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, TrustDirError> {
    let held = File::open(dir).map_err(|error| file(dir, &error))?;
    match held.try_lock() {
        Err(TryLockError::WouldBlock) => Err(TrustDirError::Busy { path: dir.to_owned() }),
        // A file system without locks: replacing stays atomic, two people at once are rare.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(held),
    }
}

fn refused(path: &Path, error: &io::Error) -> TrustDirError {
    match error.kind() {
        ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied => {
            let dir = path.parent().unwrap_or(path);
            TrustDirError::ReadOnly { path: dir.to_owned() }
        }
        _ => file(path, error),
    }
}

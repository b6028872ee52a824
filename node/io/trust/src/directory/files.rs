//! File access in a trust directory: bounded reads, owner-only secrets, and atomic replacement.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::Path;

use cairn_platform::{Readers, Replacement};
use zeroize::Zeroizing;

use super::TrustDirError;
use super::error::{content, file};

/// Maximum size of a file in a trust directory.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Reads a non-secret file of at most 64 KiB.
pub fn read(path: &Path) -> Result<Vec<u8>, TrustDirError> {
    read_from(File::open(path).map_err(|error| file(path, &error))?, path)
}

/// Reads a secret file of at most 64 KiB. Fails with `Exposed` if other users can read it.
pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>, TrustDirError> {
    let source = File::open(path).map_err(|error| file(path, &error))?;
    // Check the open handle, because the path may name another file by now.
    let exposed = cairn_platform::exposed_secret(&source, path);
    if let Some(permissions) = exposed.map_err(|error| file(path, &error))? {
        return Err(TrustDirError::Exposed { path: path.to_owned(), permissions });
    }
    read_from(source, path).map(Zeroizing::new)
}

fn read_from(source: File, path: &Path) -> Result<Vec<u8>, TrustDirError> {
    // Allocate the final size up front: reallocation would leave copies of a secret in memory.
    let length = source.metadata().map_or(0, |meta| meta.len()).min(FILE_BYTES_MAX);
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 1);
    let read = source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| file(path, &error))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(content(path, &format!("more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Creates a private file that did not exist, and fsyncs it.
pub(super) fn create(path: &Path, bytes: &[u8]) -> Result<(), TrustDirError> {
    cairn_platform::create_private_file(path)
        .and_then(|mut target| target.write_all(bytes).and_then(|()| target.sync_all()))
        .map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => TrustDirError::Exists { path: path.to_owned() },
            _ => write_error(path, &error),
        })
}

/// Replaces a file atomically and durably. On Unix an existing file keeps its owner and mode; otherwise the
/// new file is private.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), TrustDirError> {
    let failed = |error: io::Error| write_error(path, &error);
    // Replace the target of a symlink, not the link.
    let real = match path.canonicalize() {
        Err(error) if error.kind() == ErrorKind::NotFound => path.to_owned(),
        real => real.map_err(failed)?,
    };
    let folder = real.parent().unwrap_or(Path::new("/"));
    let next = Replacement::new(&real, bytes, Readers::Owner).map_err(failed)?;
    if let Ok(before) = fs::metadata(&real) {
        cairn_platform::copy_owner(&before, next.file()).map_err(failed)?;
        // Set the mode last, because changing the owner can clear permission bits.
        next.file().set_permissions(before.permissions()).map_err(failed)?;
    }
    next.file().sync_all().map_err(failed)?;
    next.commit().map_err(failed)?;
    sync_dir(folder)
}

pub(super) fn sync_dir(dir: &Path) -> Result<(), TrustDirError> {
    cairn_platform::sync_dir(dir).map_err(|error| file(dir, &error))
}

/// Takes an exclusive lock on the directory, until the returned file is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, TrustDirError> {
    let guard = cairn_platform::try_lock_dir(dir).map_err(|error| file(dir, &error))?;
    guard.ok_or_else(|| TrustDirError::Busy { path: dir.to_owned() })
}

fn write_error(path: &Path, error: &io::Error) -> TrustDirError {
    match error.kind() {
        ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied => {
            let dir = path.parent().unwrap_or(path);
            TrustDirError::ReadOnly { path: dir.to_owned() }
        }
        _ => file(path, error),
    }
}

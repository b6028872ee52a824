//! File access in a trust directory: bounded reads, owner-only permissions for secrets, and atomic
//! replacement.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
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
/// # Errors
/// `File`, `Exposed`, or `Content` when it is longer than 64 KiB.
pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>, TrustDirError> {
    let source = File::open(path).map_err(|error| file(path, &error))?;
    // Of the file that is read, whatever the path names by now.
    let exposed = cairn_platform::exposed_secret(&source, path);
    if let Some(permissions) = exposed.map_err(|error| file(path, &error))? {
        return Err(TrustDirError::Exposed { path: path.to_owned(), permissions });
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

/// Creates a private file that did not exist, and fsyncs it.
pub(super) fn create(path: &Path, bytes: &[u8]) -> Result<(), TrustDirError> {
    cairn_platform::create_private_file(path)
        .and_then(|mut target| target.write_all(bytes).and_then(|()| target.sync_all()))
        .map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => TrustDirError::Exists { path: path.to_owned() },
            _ => refused(path, &error),
        })
}

/// Gives a file other bytes: whoever reads it sees the old ones or the new ones, also after a
/// crash. On Unix it keeps its owner and its mode; otherwise, or if it was not there, it is private.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), TrustDirError> {
    let failed = |error: io::Error| refused(path, &error);
    // The file itself, where the name is a link to it.
    let real = match path.canonicalize() {
        Err(error) if error.kind() == ErrorKind::NotFound => path.to_owned(),
        real => real.map_err(failed)?,
    };
    let folder = real.parent().unwrap_or(Path::new("/"));
    let target = tempfile::Builder::new().make_in(folder, cairn_platform::create_private_file);
    let mut target = target.map_err(failed)?;
    target.write_all(bytes).map_err(failed)?;
    if let Ok(before) = fs::metadata(&real) {
        cairn_platform::copy_owner(&before, target.as_file()).map_err(failed)?;
        // After the owner: changing that one takes permissions away.
        target.as_file().set_permissions(before.permissions()).map_err(failed)?;
    }
    target.as_file().sync_all().map_err(failed)?;
    cairn_platform::rename_over(&target.into_temp_path(), &real).map_err(failed)?;
    sync(folder)
}

/// Makes the names in a directory durable.
pub(super) fn sync(dir: &Path) -> Result<(), TrustDirError> {
    cairn_platform::sync_dir(dir).map_err(|error| file(dir, &error))
}

/// Keeps other processes from changing the directory until it is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, TrustDirError> {
    let held = cairn_platform::try_lock_dir(dir).map_err(|error| file(dir, &error))?;
    held.ok_or_else(|| TrustDirError::Busy { path: dir.to_owned() })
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

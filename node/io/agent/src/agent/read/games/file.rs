//! Reads and writes single files for games.

use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;

use cairn_store::StoreError;

/// World-readable modes for the shared directory.
pub(super) const DIR_MODE: u32 = 0o755;
pub(super) const FILE_MODE: u32 = 0o644;

/// Reads a file, or returns `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, StoreError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::io("read", path)(error)),
    }
}

/// Overwrites a file in place, because readers have it open or mapped.
pub(super) fn overwrite(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StoreError> {
    match OpenOptions::new().write(true).open(path) {
        Ok(file) => file.write_all_at(bytes, 0).map_err(StoreError::io("write", path)),
        Err(_) => replace(path, bytes, mode),
    }
}

/// Sets a file's content, or removes the file if `bytes` is `None`. Returns whether it changed.
pub(super) fn mirror(path: &Path, bytes: Option<&[u8]>) -> Result<bool, StoreError> {
    if read(path)?.as_deref() == bytes {
        return Ok(false);
    }
    match bytes {
        Some(bytes) => replace(path, bytes, FILE_MODE)?,
        None => fs::remove_file(path).map_err(StoreError::io("remove", path))?,
    }
    Ok(true)
}

/// Replaces a file atomically. The files are caches, so there is no fsync.
pub(super) fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StoreError> {
    replace_with(path, mode, |new| fs::write(new, bytes))
}

pub(super) fn replace_with(
    path: &Path,
    mode: u32,
    write: impl FnOnce(&Path) -> std::io::Result<()>,
) -> Result<(), StoreError> {
    let new = path.with_extension("new");
    let result = write(&new)
        .and_then(|()| fs::set_permissions(&new, Permissions::from_mode(mode)))
        .and_then(|()| fs::rename(&new, path));
    if result.is_err() {
        // Remove partial output, which could keep the disk full. Only the first error is reported.
        let _ = fs::remove_file(&new);
    }
    result.map_err(StoreError::io("write", path))
}

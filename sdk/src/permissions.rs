//! Ownership and permission checks on the agent's files.
//!
//! Data files may belong to the agent's user, provided that no other user can write them. Machine code
//! runs only if the current user or root wrote it.

use std::fs::{File, Metadata};
use std::io::Read;
use std::path::Path;

use crate::{Error, Result, platform};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    Data,
    /// Executable code. Root is trusted as an owner, because it could replace this process anyway.
    Code,
}

fn check(path: &Path, metadata: &Metadata, kind: FileKind, safe_mode: u32) -> Result<()> {
    if kind == FileKind::Code {
        platform::check_code_owner(path, metadata)?;
    }
    platform::check_mode(path, metadata, safe_mode)
}

pub(crate) fn check_dir(path: &Path, kind: FileKind) -> Result<()> {
    let metadata =
        std::fs::metadata(path).map_err(|source| Error::Read { path: path.to_owned(), source })?;
    check(path, &metadata, kind, 0o700)
}

/// Opens a regular file for reading and checks it; `None` when it does not exist.
pub(crate) fn open(path: &Path, kind: FileKind) -> Result<Option<File>> {
    let fail = |source| Error::Read { path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fail(error)),
    };
    // Checks the open descriptor, not the path, to avoid a time-of-check to time-of-use race.
    let metadata = file.metadata().map_err(fail)?;
    if !metadata.is_file() {
        return Err(fail(std::io::Error::other("not a regular file")));
    }
    check(path, &metadata, kind, 0o600)?;
    Ok(Some(file))
}

/// Reads a checked file of at most `bytes_max` bytes; `None` when it does not exist.
pub(crate) fn read(path: &Path, bytes_max: u64, kind: FileKind) -> Result<Option<Vec<u8>>> {
    let Some(file) = open(path, kind)? else { return Ok(None) };
    let fail = |source| Error::Read { path: path.to_owned(), source };
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes).map_err(fail)?;
    if bytes.len() as u64 > bytes_max {
        return Err(fail(std::io::Error::other(format!("longer than {bytes_max} bytes"))));
    }
    Ok(Some(bytes))
}

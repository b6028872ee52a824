//! Ownership and permission checks on the agent's files.
//!
//! Data files may belong to the agent's user, provided that no other user can write them. Machine code
//! runs only if the current user or root wrote it.

use std::fs::{File, Metadata};
use std::io::Read;
use std::path::Path;

use crate::{Error, Result, platform};

/// What a file or directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holds {
    /// What is looked at.
    Data,
    /// What is executed. Root is trusted: it could replace us.
    Code,
}

fn check(path: &Path, metadata: &Metadata, holds: Holds, wanted: u32) -> Result<()> {
    if holds == Holds::Code {
        platform::check_code_owner(path, metadata)?;
    }
    platform::check_mode(path, metadata, wanted)
}

/// Checks a directory.
pub(crate) fn check_dir(path: &Path, holds: Holds) -> Result<()> {
    let metadata =
        std::fs::metadata(path).map_err(|source| Error::Read { path: path.to_owned(), source })?;
    check(path, &metadata, holds, 0o700)
}

/// Opens a regular file for reading and checks it; `None` when it does not exist.
pub(crate) fn open(path: &Path, holds: Holds) -> Result<Option<File>> {
    let fail = |source| Error::Read { path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fail(error)),
    };
    // Of the opened file, not of the path: nobody can swap it in between.
    let metadata = file.metadata().map_err(fail)?;
    if !metadata.is_file() {
        return Err(fail(std::io::Error::other("not a regular file")));
    }
    check(path, &metadata, holds, 0o600)?;
    Ok(Some(file))
}

/// Reads a checked file of at most `bytes_max` bytes; `None` when it does not exist.
pub(crate) fn read(path: &Path, bytes_max: u64, holds: Holds) -> Result<Option<Vec<u8>>> {
    let Some(file) = open(path, holds)? else { return Ok(None) };
    let fail = |source| Error::Read { path: path.to_owned(), source };
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes).map_err(fail)?;
    if bytes.len() as u64 > bytes_max {
        return Err(fail(std::io::Error::other(format!("longer than {bytes_max} bytes"))));
    }
    Ok(Some(bytes))
}

//! Windows has no local agent: there is no machine code to load and no socket to connect to.

use std::fs::Metadata;
use std::io;
use std::os::windows::fs::MetadataExt as _;
use std::path::Path;

use crate::{Error, Result};

/// Never constructed, because [`connect`] fails.
pub(crate) type LocalStream = std::net::TcpStream;

/// The creation time; `std` does not expose the file index.
pub(crate) type FileId = u64;

pub(crate) fn file_id(metadata: &Metadata) -> FileId {
    metadata.creation_time()
}

/// No agent can have written machine code here, so none is trusted.
pub(crate) fn check_code_owner(path: &Path, _metadata: &Metadata) -> Result<()> {
    let source = io::Error::new(io::ErrorKind::Unsupported, "rules are interpreted on Windows");
    Err(Error::Read { path: path.to_owned(), source })
}

/// Data is trusted like the game's other files.
pub(crate) fn check_mode(_path: &Path, _metadata: &Metadata, _wanted: u32) -> Result<()> {
    Ok(())
}

pub(crate) fn connect(_path: &Path) -> io::Result<LocalStream> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn is_transient(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory
}

pub(crate) fn write_stderr(line: &str) -> io::Result<usize> {
    io::Write::write(&mut io::stderr(), line.as_bytes())
}

#[derive(Debug, Default)]
pub(crate) struct Reserve(());

impl Reserve {
    pub(crate) fn replacing(_lost: LocalStream) -> Reserve {
        Reserve(())
    }

    pub(crate) fn connect(&mut self, path: &Path) -> io::Result<LocalStream> {
        connect(path)
    }
}

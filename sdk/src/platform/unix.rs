//! Access to a local agent's files and sockets on Linux and macOS.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use socket2::{Domain, SockAddr, Socket, Type};

use crate::{Error, Result};

/// A connection to a socket in the file system.
pub(crate) type LocalStream = std::os::unix::net::UnixStream;

/// The device and the inode.
pub(crate) type FileId = (u64, u64);

pub(crate) fn file_id(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

/// Machine code must belong to the current user or to root.
pub(crate) fn check_code_owner(path: &Path, metadata: &Metadata) -> Result<()> {
    let (owner, expected) = (metadata.uid(), rustix::process::geteuid().as_raw());
    if owner != expected && owner != 0 {
        return Err(Error::Owner { path: path.to_owned(), owner, expected });
    }
    Ok(())
}

/// Checks that only the owner can write. The error recommends the mode `wanted`.
pub(crate) fn check_mode(path: &Path, metadata: &Metadata, wanted: u32) -> Result<()> {
    let mode = metadata.mode() & 0o7777;
    if mode & 0o022 != 0 {
        return Err(Error::Mode { path: path.to_owned(), mode, wanted });
    }
    Ok(())
}

/// `UnixStream::connect` would block while the agent's backlog is full.
pub(crate) fn connect(path: &Path) -> io::Result<LocalStream> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(path)?)?;
    Ok(socket.into())
}

/// Keeps the descriptor of a lost connection. A game that has used up the others could never reconnect, and a
/// restarted agent would not learn that it cannot load anything either.
#[derive(Debug, Default)]
pub(crate) struct Reserve(Option<Socket>);

impl Reserve {
    pub(crate) fn replacing(lost: LocalStream) -> Reserve {
        drop(lost);
        Reserve(Socket::new(Domain::UNIX, Type::STREAM, None).ok())
    }

    pub(crate) fn connect(&mut self, path: &Path) -> io::Result<LocalStream> {
        let stream = connect(path).or_else(|error| {
            if let Some(socket) = &self.0 {
                socket.set_nonblocking(true)?;
                socket.connect(&SockAddr::unix(path)?)?;
            }
            self.0.take().map(LocalStream::from).ok_or(error)
        })?;
        self.0 = None;
        Ok(stream)
    }
}

/// Whether an error says nothing about the file: the process or the host is short of something, or the disk falters.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    use libc::{EAGAIN, EINTR, EIO, EMFILE, ENFILE, ENOMEM, ESTALE};
    matches!(error.raw_os_error(), Some(EAGAIN | EINTR | EIO | EMFILE | ENFILE | ENOMEM | ESTALE))
        || error.kind() == io::ErrorKind::OutOfMemory
}

/// Writes to standard error, unless that would block or raise SIGPIPE. It takes no lock, which a forked child may
/// have inherited.
pub(crate) fn write_stderr(line: &str) -> io::Result<usize> {
    let mut stderr = libc::pollfd { fd: libc::STDERR_FILENO, events: libc::POLLOUT, revents: 0 };
    // SAFETY: The pointer is valid for one entry.
    unsafe { libc::poll(&raw mut stderr, 1, 0) };
    if stderr.revents != libc::POLLOUT {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(rustix::io::write(io::stderr(), line.as_bytes())?)
}

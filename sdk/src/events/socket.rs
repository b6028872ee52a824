//! A TCP or Unix stream. The standard library's types suppress SIGPIPE, which would kill a C game.

use std::io::{self, ErrorKind, Read, Write as _};
use std::net::{Shutdown, TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Three heartbeat intervals of the agent. A connection that is silent for longer is replaced.
const IO_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) enum Socket {
    Tcp(TcpStream),
    #[cfg(unix)]
    Unix(std::os::unix::net::UnixStream),
}

macro_rules! either {
    ($socket:expr, $stream:ident => $call:expr) => {
        match $socket {
            Socket::Tcp($stream) => $call,
            #[cfg(unix)]
            Socket::Unix($stream) => $call,
        }
    };
}

impl Socket {
    pub(super) fn tcp(authority: &str) -> io::Result<Socket> {
        let mut result = Err(io::Error::other("the host has no address"));
        for address in authority.to_socket_addrs()? {
            result = result.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let stream = result?;
        stream.set_nodelay(true)?;
        Socket::Tcp(stream).with_timeouts()
    }

    #[cfg(unix)]
    pub(super) fn unix(path: &Path) -> io::Result<Socket> {
        let socket = socket2::Socket::new(socket2::Domain::UNIX, socket2::Type::STREAM, None)?;
        // This bounds `connect` while the agent's backlog is full.
        socket.set_write_timeout(Some(CONNECT_TIMEOUT))?;
        socket.connect(&socket2::SockAddr::unix(path)?)?;
        Socket::Unix(socket.into()).with_timeouts()
    }

    #[cfg(not(unix))]
    pub(super) fn unix(_: &Path) -> io::Result<Socket> {
        Err(io::Error::other("this platform has no Unix sockets; use http://127.0.0.1:PORT"))
    }

    fn with_timeouts(self) -> io::Result<Socket> {
        either!(&self, stream => stream.set_read_timeout(Some(IO_TIMEOUT)))?;
        either!(&self, stream => stream.set_write_timeout(Some(IO_TIMEOUT)))?;
        Ok(self)
    }

    pub(super) fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        either!(self, stream => { stream }.write_all(bytes))
    }

    fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        either!(self, stream => { stream }.read(buffer))
    }

    /// Whether a connection without a request in flight is still open.
    pub(super) fn is_reusable(&self) -> bool {
        let nonblocking = |on| either!(self, stream => stream.set_nonblocking(on)).is_ok();
        nonblocking(true)
            && self.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && nonblocking(false)
    }

    /// Interrupts another thread's read or write.
    pub(super) fn shutdown(&self) {
        // Fails only if the connection is already closed.
        let _ = either!(self, stream => stream.shutdown(Shutdown::Both));
    }
}

/// Reads from a socket that another thread may shut down.
pub(super) struct SocketReader(pub(super) Arc<Socket>);

impl Read for SocketReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => ErrorKind::TimedOut.into(),
            _ => error,
        })
    }
}

//! A Unix listener that outlasts the deletion of its file.

use std::io;
use std::os::unix::net::UnixListener as Bound;
use std::time::Duration;

use futures::future::OptionFuture;
use tokio::net::unix::SocketAddr;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

/// Backoff after a failed accept, such as when file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

/// Accepts connections on the socket that was bound last. Open connections survive a replacement.
pub struct Listener {
    current: Option<UnixListener>,
    replacements: mpsc::UnboundedReceiver<Bound>,
}

impl Listener {
    /// Also returns the sender for replacements, which must be non-blocking.
    pub(super) fn new(current: Option<UnixListener>) -> (Listener, mpsc::UnboundedSender<Bound>) {
        let (sender, replacements) = mpsc::unbounded_channel();
        (Listener { current, replacements }, sender)
    }

    /// Returns the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> (UnixStream, SocketAddr) {
        loop {
            let next = OptionFuture::from(self.current.as_ref().map(UnixListener::accept));
            let result = tokio::select! {
                Some(accepted) = next => match accepted {
                    Ok(connection) => return connection,
                    Err(error) => Err(error),
                },
                Some(bound) = self.replacements.recv() => UnixListener::from_std(bound),
                else => std::future::pending().await,
            };
            match result {
                Ok(listener) => self.current = Some(listener),
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a connection on a Unix socket");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.current.as_ref().ok_or(io::ErrorKind::NotConnected)?.local_addr()
    }
}

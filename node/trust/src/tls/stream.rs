//! A mutually authenticated connection between two members of the cluster.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::verify::Side;

/// The library reads 4 KiB at a time: from memory, not by a system call each. It also empties the
/// socket before a refusal closes it, and only then does the peer read why.
const READ_BYTES: usize = 16 << 10;

/// What is written leaves at once: waiting for more to coalesce is the writer's decision.
pub(super) fn buffered(stream: TcpStream) -> io::Result<BufReader<TcpStream>> {
    stream.set_nodelay(true)?;
    Ok(BufReader::with_capacity(READ_BYTES, stream))
}

/// What proved that a peer belongs here. Ask [`super::Credentials::still_accepts`] with it after a
/// reload, and now and then, since certificates end.
#[derive(Clone, Debug)]
pub struct Proof {
    pub(super) side: Side,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// TLS over TCP, in both directions. How to write to it is said in [`super`].
#[derive(Debug)]
pub struct SecureStream {
    pub(super) tls: TlsStream<BufReader<TcpStream>>,
    pub(super) binding: [u8; 32],
    pub(super) proof: Proof,
}

impl SecureStream {
    /// A value that only the two ends of this very connection know, equal on both (RFC 5705). Who
    /// signs it with its node's key, together with the side that it is, proves that the key speaks
    /// here and is not relayed.
    #[must_use]
    pub fn binding(&self) -> [u8; 32] {
        self.binding
    }

    /// What proved the peer.
    #[must_use]
    pub fn proof(&self) -> &Proof {
        &self.proof
    }

    /// The connection below, for its addresses and options.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        self.tls.get_ref().0.get_ref()
    }
}

impl AsyncRead for SecureStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_read(cx, buffer)
    }
}

impl AsyncWrite for SecureStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}

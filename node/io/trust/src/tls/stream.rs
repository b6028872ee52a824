//! A mutually authenticated connection between two members of the cluster.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::verify::Side;

/// Size of the read buffer. rustls reads 4 KiB at a time, so buffering saves system calls. It also drains the
/// socket before a rejection closes it; otherwise the peer would not receive the alert.
const READ_BYTES: usize = 16 << 10;

/// Adds a read buffer and sets `TCP_NODELAY`, leaving write coalescing to the caller.
pub(super) fn buffered(stream: TcpStream) -> io::Result<BufReader<TcpStream>> {
    stream.set_nodelay(true)?;
    Ok(BufReader::with_capacity(READ_BYTES, stream))
}

/// The certificate chain that authenticated a peer. Recheck it with [`super::Credentials::still_accepts`]
/// after a reload, and periodically, since certificates expire.
#[derive(Clone, Debug)]
pub struct Proof {
    pub(super) side: Side,
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// The digest of the credentials that the handshake used.
    pub(super) verified_by: cairn_merkle::Digest,
}

/// A TLS stream over TCP. See [`super`] for how to write to it efficiently.
#[derive(Debug)]
pub struct SecureStream {
    pub(super) tls: TlsStream<BufReader<TcpStream>>,
    pub(super) binding: [u8; 32],
    pub(super) proof: Proof,
}

impl SecureStream {
    /// Returns the channel binding (RFC 5705), which only the two ends of this connection know. A node signs
    /// it together with its side, to prove that its handshake is not relayed from another connection.
    #[must_use]
    pub fn binding(&self) -> [u8; 32] {
        self.binding
    }

    /// Returns the peer's certificate chain.
    #[must_use]
    pub fn proof(&self) -> &Proof {
        &self.proof
    }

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

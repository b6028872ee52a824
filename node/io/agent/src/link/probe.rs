//! Checks the path to a node, without becoming its peer.

use std::time::Duration;

use cairn_control::PortState;
use cairn_gossip::{Address, Body, Frame, Hello};
use cairn_merkle::Digest;
use cairn_trust::identity::LinkSide;
use cairn_trust::tls::{Credentials, SecureStream};
use futures::future::select_ok;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::dial::ADDRESSES_MAX;
use super::{LinkError, handshake, reader};

const PORT_TIMEOUT: Duration = Duration::from_secs(3);
/// More than a jumbo frame, so that some packet has the path's full size.
const PADDING_BYTES: usize = 16 * 1024;

/// The result of [`test_path`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    Unreachable,
    /// The handshake passes and large frames do not, as when a tunnel drops the packets that exceed its MTU.
    SmallFramesOnly,
    /// Large frames pass too.
    Working,
}

/// Opens and closes a TCP connection.
pub(crate) async fn check_port(addr: &Address) -> PortState {
    match timeout(PORT_TIMEOUT, TcpStream::connect(addr.parts())).await {
        Ok(Ok(_)) => PortState::Open,
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            PortState::Refused
        }
        _ => PortState::Unknown,
    }
}

/// Sends a [`Body::Echo`] with padding, which decoders ignore like any trailing field.
pub(super) async fn large_echo(stream: &mut SecureStream, is_reply: bool) -> Result<(), LinkError> {
    let mut bytes = Frame::new(Body::Echo { is_reply }).encode()?.to_vec();
    bytes.resize(4 + PADDING_BYTES, 0);
    bytes[..4].copy_from_slice(&(PADDING_BYTES as u32).to_le_bytes());
    let failed = |source| LinkError::Io { action: "write", source };
    stream.write_all(&bytes).await.map_err(failed)?;
    stream.flush().await.map_err(failed)
}

/// Like [`probe`], and then exchanges a large frame. Each of the two takes at most `limit`.
pub async fn test_path(
    (node, addr): (&str, &Address),
    credentials: &Credentials,
    cluster: Digest,
    limit: Duration,
) -> Path {
    let Ok((hello, mut stream)) = greet(addr, credentials, cluster, limit).await else {
        return Path::Unreachable;
    };
    // A private address of another site may belong to another host here.
    if cairn_gossip::NodeId::of_key(&hello.key).to_string() != node {
        return Path::Unreachable;
    }
    let exchange = async {
        large_echo(&mut stream, false).await?;
        reader::next(&mut stream, &mut Vec::new(), limit).await
    };
    match timeout(limit, exchange).await {
        Ok(Ok(_)) => Path::Working,
        _ => Path::SmallFramesOnly,
    }
}

/// Completes mutual TLS with a node at `addr`, and returns its verified hello. Sends no hello, so the node
/// records neither a member nor a refusal.
pub async fn probe(
    addr: &Address,
    credentials: &Credentials,
    cluster: Digest,
    limit: Duration,
) -> Result<Hello, LinkError> {
    greet(addr, credentials, cluster, limit).await.map(|(hello, _)| hello)
}

async fn greet(
    addr: &Address,
    credentials: &Credentials,
    cluster: Digest,
    limit: Duration,
) -> Result<(Hello, SecureStream), LinkError> {
    let greet = |at: std::net::SocketAddr| async move {
        let failed = |source| LinkError::Io { action: "connect", source };
        let mut stream = credentials.connect(TcpStream::connect(at).await.map_err(failed)?).await?;
        let first = reader::next(&mut stream, &mut Vec::new(), limit).await?;
        let Some(Frame { body: Body::Hello(hello), .. }) = first else {
            return Err(LinkError::NoHello);
        };
        handshake::check(&hello, cluster, LinkSide::Dialled, &stream.binding())?;
        Ok((hello, stream))
    };
    let any = async {
        let failed = |source| LinkError::Io { action: "resolve the address", source };
        let resolved = lookup_host(addr.parts()).await.map_err(failed)?;
        let attempts: Vec<_> = resolved.take(ADDRESSES_MAX).map(|at| Box::pin(greet(at))).collect();
        if attempts.is_empty() {
            return Err(LinkError::NoAddress { addr: addr.clone() });
        }
        select_ok(attempts).await.map(|(greeted, _)| greeted)
    };
    timeout(limit, any).await.map_err(|_| LinkError::Timeout { action: "respond", limit })?
}

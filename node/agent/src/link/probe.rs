//! Checks that a seed would accept this host, without becoming a member.

use std::time::Duration;

use cairn_gossip::{Address, Body, Frame, Hello};
use cairn_merkle::Digest;
use cairn_trust::identity::LinkSide;
use cairn_trust::tls::Credentials;
use futures::future::select_ok;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::dial::ADDRESSES_MAX;
use super::{LinkError, handshake, reader};

/// Completes mutual TLS with a node at `addr`, and returns its verified hello. Sends no hello, so the node
/// records neither a member nor a refusal.
pub async fn probe(
    addr: &Address,
    credentials: &Credentials,
    cluster: Digest,
    limit: Duration,
) -> Result<Hello, LinkError> {
    let greet = |at: std::net::SocketAddr| async move {
        let failed = |source| LinkError::Io { action: "connect", source };
        let mut stream = credentials.connect(TcpStream::connect(at).await.map_err(failed)?).await?;
        let first = reader::next(&mut stream, &mut Vec::new(), limit).await?;
        let Some(Frame { body: Body::Hello(hello), .. }) = first else {
            return Err(LinkError::NoHello);
        };
        handshake::check(&hello, cluster, LinkSide::Dialled, &stream.binding())?;
        Ok(hello)
    };
    let any = async {
        let failed = |source| LinkError::Io { action: "resolve the address", source };
        let resolved = lookup_host(addr.parts()).await.map_err(failed)?;
        let attempts: Vec<_> = resolved.take(ADDRESSES_MAX).map(|at| Box::pin(greet(at))).collect();
        if attempts.is_empty() {
            return Err(LinkError::NoAddress { addr: addr.clone() });
        }
        select_ok(attempts).await.map(|(hello, _)| hello)
    };
    timeout(limit, any).await.map_err(|_| LinkError::Timeout { action: "respond", limit })?
}

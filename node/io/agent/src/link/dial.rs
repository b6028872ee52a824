//! Outbound connections: resolves an address, connects and authenticates the peer.

use std::net::SocketAddr;

use cairn_gossip::{Address, NodeId};
use cairn_trust::identity::LinkSide;
use rand::seq::SliceRandom as _;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::LinkError;
use super::handshake::{Authenticated, Handshaker};

/// Maximum number of resolved addresses to try for one name.
pub(super) const ADDRESSES_MAX: usize = 8;

/// Resolves `addr` and dials each address in turn until it reaches the target node. Failing that, returns the
/// last other node that responded, which is also a valid peer.
///
/// # Errors
/// Returns the first error if no peer responded.
pub(super) async fn dial(
    handshaker: &Handshaker,
    addr: &Address,
    is_target: impl Fn(&NodeId) -> bool,
) -> Result<Authenticated, LinkError> {
    let timed_out = |_| LinkError::Timeout { action: "respond", limit: handshaker.timeout };
    let failed = |source| LinkError::Io { action: "resolve the address", source };
    let resolved = timeout(handshaker.timeout, lookup_host(addr.parts())).await;
    let mut resolved: Vec<SocketAddr> = resolved.map_err(timed_out)?.map_err(failed)?.collect();
    // A DNS name may resolve to the whole fleet. Shuffling spreads the load.
    resolved.shuffle(&mut rand::rng());
    let (mut other, mut failures) = (None, Vec::new());
    for at in resolved.into_iter().take(ADDRESSES_MAX) {
        match connect(handshaker, at).await {
            Ok(conn) if is_target(&conn.peer.node) => return Ok(conn),
            Ok(conn) => other = Some((at, conn)),
            Err(error) => failures.push((at, error)),
        }
    }
    // A node that reaches only itself is alone, unless the name also resolves to other hosts. An address of
    // the other IP version is probably its own.
    let own = NodeId::of_key(&handshaker.hello.key);
    failures.retain(|(failed, _)| {
        other
            .as_ref()
            .is_none_or(|(at, conn)| conn.peer.node == own && at.is_ipv4() == failed.is_ipv4())
    });
    match failures.into_iter().next() {
        Some((_, error)) => Err(error),
        None => {
            other.map(|(_, conn)| conn).ok_or_else(|| LinkError::NoAddress { addr: addr.clone() })
        }
    }
}

async fn connect(handshaker: &Handshaker, at: SocketAddr) -> Result<Authenticated, LinkError> {
    if handshaker.credentials.is_loopback_only() && !at.ip().to_canonical().is_loopback() {
        return Err(LinkError::NoSecret { addr: at });
    }
    let timed_out = |_| LinkError::Timeout { action: "respond", limit: handshaker.timeout };
    let failed = |source| LinkError::Io { action: "connect", source };
    let stream = timeout(handshaker.timeout, TcpStream::connect(at)).await;
    handshaker.handshake(stream.map_err(timed_out)?.map_err(failed)?, LinkSide::Dialler).await
}

//! Outbound connections: resolves an address, connects and authenticates the peer.

use std::net::SocketAddr;

use cairn_gossip::{Address, NodeId};
use cairn_trust::identity::LinkSide;
use rand::seq::SliceRandom as _;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::LinkError;
use super::handshake::{Greeted, Greeter};

/// Addresses of one name that are tried.
const TRIED_MAX: usize = 8;

/// Dials the addresses that `addr` stands for now, one after another, until `wanted` answers.
/// Whoever else answered last is given back all the same: it is a peer too.
///
/// # Errors
/// Why nobody answered: the first reason.
pub(super) async fn dial(
    greeter: &Greeter,
    addr: &Address,
    wanted: impl Fn(&NodeId) -> bool,
) -> Result<Greeted, LinkError> {
    let late = |_| LinkError::Timeout { what: "respond", limit: greeter.within };
    let failed = |source| LinkError::Io { what: "resolve the address", source };
    let found = timeout(greeter.within, lookup_host(addr.parts())).await;
    let mut found: Vec<SocketAddr> = found.map_err(late)?.map_err(failed)?.collect();
    // One name may stand for the whole fleet: not everybody begins with the same node.
    found.shuffle(&mut rand::rng());
    let (mut other, mut failures) = (None, Vec::new());
    for at in found.into_iter().take(TRIED_MAX) {
        match one(greeter, at).await {
            Ok(greeted) if wanted(&greeted.peer.node) => return Ok(greeted),
            Ok(greeted) => other = Some((at, greeted)),
            Err(error) => failures.push((at, error)),
        }
    }
    // A node that finds only itself is alone, unless the name stands for further hosts. An address of the other IP
    // version is probably its own.
    let own = NodeId::of_key(&greeter.hello.key);
    failures.retain(|(failed, _)| {
        other.as_ref().is_none_or(|(at, greeted)| {
            greeted.peer.node == own && at.is_ipv4() == failed.is_ipv4()
        })
    });
    match failures.into_iter().next() {
        Some((_, error)) => Err(error),
        None => other
            .map(|(_, greeted)| greeted)
            .ok_or_else(|| LinkError::NoAddress { addr: addr.clone() }),
    }
}

async fn one(greeter: &Greeter, at: SocketAddr) -> Result<Greeted, LinkError> {
    if greeter.credentials.is_loopback_only() && !at.ip().to_canonical().is_loopback() {
        return Err(LinkError::NoSecret { addr: at });
    }
    let late = |_| LinkError::Timeout { what: "respond", limit: greeter.within };
    let failed = |source| LinkError::Io { what: "connect", source };
    let stream = timeout(greeter.within, TcpStream::connect(at)).await;
    greeter.greet(stream.map_err(late)?.map_err(failed)?, LinkSide::Dialler).await
}

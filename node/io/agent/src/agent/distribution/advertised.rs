//! The address advertised to peers when a node listens on a wildcard address.

use std::net::{IpAddr, SocketAddr};

use cairn_gossip::Address;
use tokio::net::lookup_host;

use super::host_address::source_address;
use crate::agent::interface::error::StartError;

/// Returns the address to advertise: `configured`, else the bound address, else this host's source address
/// for the first routable entry of `routes`, else the result of `host_address`. A route over loopback, as to
/// a local etcd, comes last, because other hosts cannot use its source address.
pub(crate) async fn advertised(
    configured: Option<&Address>,
    bound: SocketAddr,
    routes: impl Iterator<Item = &Address>,
    host_address: impl FnOnce(SocketAddr) -> Result<IpAddr, StartError>,
) -> Result<Address, StartError> {
    if let Some(configured) = configured {
        return Ok(configured.clone());
    }
    if !bound.ip().is_unspecified() {
        return Ok(Address::from(bound));
    }
    let with_port = |ip| Address::from(SocketAddr::new(ip, bound.port()));
    let mut loopback = None;
    for route in routes {
        match lookup_host(route.parts()).await {
            Ok(mut resolved) => match resolved.find_map(|to| source_address(to, bound)) {
                Some(own) if !own.is_loopback() => return Ok(with_port(own)),
                own => loopback = loopback.or(own),
            },
            Err(error) => tracing::warn!(%error, "cannot resolve {route}"),
        }
    }
    let own = with_port(host_address(bound).or_else(|error| loopback.ok_or(error))?);
    tracing::info!("advertising {own}; set --advertise if peers cannot reach it");
    Ok(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wildcard_bind_prefers_the_host_address_to_loopback() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let seed = Address::from(listener.local_addr().unwrap());
        let name: Address = "game.example:1".parse().unwrap();
        let host = Some(IpAddr::from([10, 9, 0, 2]));
        for (configured, bound, route, host, expected) in [
            (Some(&name), "0.0.0.0:7", None, host, Some("game.example:1")),
            (None, "127.0.0.2:7", Some(&seed), host, Some("127.0.0.2:7")),
            (None, "0.0.0.0:7", None, host, Some("10.9.0.2:7")),
            (None, "0.0.0.0:7", Some(&seed), host, Some("10.9.0.2:7")),
            (None, "0.0.0.0:7", Some(&seed), None, Some("127.0.0.1:7")),
            (None, "0.0.0.0:7", None, None, None),
        ] {
            let host = |bound| host.ok_or(StartError::Advertise { bound, candidates: Vec::new() });
            let own = advertised(configured, bound.parse().unwrap(), route.into_iter(), host).await;
            assert_eq!(own.ok().map(|own| own.to_string()).as_deref(), expected);
        }
    }
}

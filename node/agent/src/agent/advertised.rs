//! The address advertised to peers when a node listens on a wildcard address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use cairn_gossip::Address;
use tokio::net::{UdpSocket, lookup_host};

use super::error::StartError;

/// Addresses reserved for documentation, which only a default route leads to.
const DEFAULT_ROUTE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns the address to advertise: `configured`, else the bound address, else this host's source address
/// for the first routable entry of `routes`. If name resolution fails, as during a DNS outage, falls back to
/// the source address of the default route.
pub(super) async fn advertised(
    configured: Option<&Address>,
    bound: SocketAddr,
    routes: impl Iterator<Item = &Address>,
) -> Result<Address, StartError> {
    if let Some(configured) = configured {
        return Ok(configured.clone());
    }
    if !bound.ip().is_unspecified() {
        return Ok(Address::from(bound));
    }
    let mut unresolved = None;
    for route in routes {
        match lookup_host(route.parts()).await {
            Ok(resolved) => {
                if let Some(own) = source_address(resolved, bound).await {
                    return Ok(own);
                }
            }
            Err(error) => unresolved = Some((route, error)),
        }
    }
    let (route, error) = unresolved.ok_or(StartError::Advertise { bound })?;
    let anywhere = DEFAULT_ROUTE.into_iter().map(|ip| SocketAddr::new(ip, bound.port()));
    let own = source_address(anywhere, bound).await.ok_or(StartError::Advertise { bound })?;
    tracing::warn!(
        %error,
        "cannot resolve {route}; advertising {own}, the address of the default route. Set \
         --advertise if peers cannot reach it"
    );
    Ok(own)
}

/// Returns this host's source address for the first routable destination. Sends no packets.
async fn source_address(
    destinations: impl Iterator<Item = SocketAddr>,
    bound: SocketAddr,
) -> Option<Address> {
    for to in destinations {
        // An IPv4 listener is not reachable at an IPv6 address.
        if bound.is_ipv4() && to.is_ipv6() {
            continue;
        }
        let any: IpAddr = match to.is_ipv4() {
            true => Ipv4Addr::UNSPECIFIED.into(),
            false => Ipv6Addr::UNSPECIFIED.into(),
        };
        let Ok(socket) = UdpSocket::bind((any, 0)).await else { continue };
        if socket.connect(to).await.is_ok()
            && let Ok(own) = socket.local_addr()
        {
            return Some(Address::from(SocketAddr::new(own.ip(), bound.port())));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wildcard_bind_advertises_the_source_address() {
        let configured: Address = "game.example:1".parse().unwrap();
        let seed: Address = "127.0.0.1:9".parse().unwrap();
        let resolve = async |configured: Option<&Address>, bound: &str, routes: &[Address]| {
            let bound = bound.parse().unwrap();
            advertised(configured, bound, routes.iter()).await.map(|own| own.to_string()).ok()
        };
        let seeds = [seed];
        assert_eq!(resolve(Some(&configured), "0.0.0.0:7", &[]).await.unwrap(), "game.example:1");
        assert_eq!(resolve(None, "127.0.0.2:7", &seeds).await.unwrap(), "127.0.0.2:7");
        assert_eq!(resolve(None, "0.0.0.0:7", &seeds).await.unwrap(), "127.0.0.1:7");
        assert_eq!(resolve(None, "0.0.0.0:7", &[]).await, None);
    }
}

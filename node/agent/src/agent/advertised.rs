//! The address advertised to peers when a node listens on a wildcard address.

use std::net::{IpAddr, SocketAddr};

use cairn_gossip::Address;
use tokio::net::{UdpSocket, lookup_host};

use super::error::StartError;

/// The address in `given`, else the bound one, else the one from which this host reaches the first of
/// `routes` that it has a route to.
pub(super) async fn advertised(
    given: Option<&Address>,
    bound: SocketAddr,
    routes: impl Iterator<Item = &Address>,
) -> Result<Address, StartError> {
    if let Some(given) = given {
        return Ok(given.clone());
    }
    if !bound.ip().is_unspecified() {
        return Ok(Address::from(bound));
    }
    for route in routes {
        if let Some(own) = own_ip(route, bound).await {
            return Ok(Address::from(SocketAddr::new(own, bound.port())));
        }
    }
    Err(StartError::Advertise { bound })
}

/// Which of this host's addresses its packets to `route` carry. Nothing is sent.
async fn own_ip(route: &Address, bound: SocketAddr) -> Option<IpAddr> {
    for to in lookup_host(route.parts()).await.ok()? {
        // A socket bound to IPv4 alone is reached at no IPv6 address.
        if bound.is_ipv4() && to.is_ipv6() {
            continue;
        }
        let any: IpAddr = match to.is_ipv4() {
            true => std::net::Ipv4Addr::UNSPECIFIED.into(),
            false => std::net::Ipv6Addr::UNSPECIFIED.into(),
        };
        let Ok(socket) = UdpSocket::bind((any, 0)).await else { continue };
        if socket.connect(to).await.is_ok()
            && let Ok(own) = socket.local_addr()
        {
            return Some(own.ip());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_address_stands_for_the_one_that_reaches_others() {
        let given: Address = "game.example:1".parse().unwrap();
        let seed: Address = "127.0.0.1:9".parse().unwrap();
        let shown = async |given: Option<&Address>, bound: &str, routes: &[Address]| {
            let bound = bound.parse().unwrap();
            advertised(given, bound, routes.iter()).await.map(|own| own.to_string()).ok()
        };
        let seeds = [seed];
        assert_eq!(shown(Some(&given), "0.0.0.0:7", &[]).await.unwrap(), "game.example:1");
        assert_eq!(shown(None, "127.0.0.2:7", &seeds).await.unwrap(), "127.0.0.2:7");
        assert_eq!(shown(None, "0.0.0.0:7", &seeds).await.unwrap(), "127.0.0.1:7");
        assert_eq!(shown(None, "0.0.0.0:7", &[]).await, None);
    }
}

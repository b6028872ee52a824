//! This host's own IP address. Finding it sends no packet.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use crate::agent::interface::error::StartError;

/// Addresses reserved for documentation, which only a default route leads to.
const DEFAULT_ROUTE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns the address at which other hosts reach the wildcard listener `bound`: the host's only address,
/// else that of the default route, else its only IPv4 address. Loopback and link-local ones do not count.
pub fn host_address(bound: SocketAddr) -> Result<IpAddr, StartError> {
    // The systemd unit forbids netlink, which `getifaddrs` needs, and hides `/proc/net`.
    let read = |name| std::fs::read_to_string(format!("/proc/self/net/{name}")).unwrap_or_default();
    let mut candidates = parse(&read("fib_trie"), &read("if_inet6"));
    candidates.retain(|ip| ip.is_ipv4() || bound.is_ipv6());
    let default_route = || {
        let source = |ip| source_address(SocketAddr::new(ip, bound.port()), bound);
        DEFAULT_ROUTE.into_iter().filter_map(source).find(is_external)
    };
    match candidates[..] {
        [only] => Some(only),
        [v4 @ IpAddr::V4(_), IpAddr::V6(_), ..] => default_route().or(Some(v4)),
        _ => default_route(),
    }
    .ok_or(StartError::Advertise { bound, candidates })
}

/// Returns this host's source address for `to`, if there is a route that the listener `bound` can use.
pub(crate) fn source_address(to: SocketAddr, bound: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match to {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) if bound.is_ipv4() => return None,
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).and_then(|()| socket.local_addr()).ok().map(|own| own.ip())
}

/// Returns the external addresses in the kernel's two tables, IPv4 first.
fn parse(fib_trie: &str, if_inet6: &str) -> Vec<IpAddr> {
    let (mut all, mut leaf) = (BTreeSet::<IpAddr>::new(), None::<IpAddr>);
    for line in fib_trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            leaf = address.parse().ok();
        } else if line == "/32 host LOCAL" {
            all.extend(leaf);
        }
    }
    let v6 = if_inet6.lines().filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok());
    all.extend(v6.map(|bits| IpAddr::V6(bits.into())));
    all.into_iter().filter(is_external).collect()
}

fn is_external(ip: &IpAddr) -> bool {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !(is_link_local || ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_external_addresses_count_and_each_once() {
        let table = "Main:
            +-- 0.0.0.0/0 3 0 5
               |-- 10.9.0.2
                  /32 link UNICAST
                  /32 host LOCAL
               |-- 10.9.0.255
                  /32 link BROADCAST
               |-- 127.0.0.1
                  /32 host LOCAL
               |-- 169.254.7.7
                  /32 host LOCAL\n";
        let v6 = "fe800000000000000000000000000001 04 40 20 80 eth0\n\
                  00000000000000000000000000000001 01 80 10 80 lo\n\
                  fd000000000000000000000000000009 04 40 00 82 eth0\n";
        assert_eq!(format!("{:?}", parse(&table.repeat(2), v6)), "[10.9.0.2, fd00::9]");
    }
}

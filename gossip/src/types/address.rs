//! The address at which a node can be dialled.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Maximum length of a host name, as in DNS.
const HOST_BYTES_MAX: usize = 253;

/// `HOST:PORT`: an IPv4 address, an IPv6 address in brackets, or a name that is resolved at each dial. An
/// address never identifies a peer; the key that signs the handshake does.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address(Arc<str>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not an address: {reason}")]
pub struct AddressError {
    /// The input, truncated to 80 characters.
    pub text: String,
    /// The problem and the expected form.
    pub reason: &'static str,
}

impl Address {
    /// Returns the host, without brackets, and the port.
    pub fn parts(&self) -> (&str, u16) {
        let (host, port) = self.0.rsplit_once(':').unwrap_or((&self.0, "0"));
        // Validated on construction.
        (host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or(0))
    }

    /// Returns the socket address, unless the host is a name that needs resolving.
    pub fn socket_addr(&self) -> Option<SocketAddr> {
        let (host, port) = self.parts();
        Some(SocketAddr::new(host.parse().ok()?, port))
    }

    pub fn is_loopback(&self) -> bool {
        let (host, _) = self.parts();
        match host.parse::<IpAddr>() {
            Ok(ip) => ip.to_canonical().is_loopback(),
            Err(_) => host.eq_ignore_ascii_case("localhost"),
        }
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let invalid = |reason| AddressError { text: text.chars().take(80).collect(), reason };
        if let Ok(literal) = text.parse::<SocketAddr>() {
            return match literal.port() {
                0 => Err(invalid("port 0 cannot be dialled")),
                _ => Ok(Address::from(literal)),
            };
        }
        if text.contains("://") {
            return Err(invalid("it is a URL: write HOST:PORT"));
        }
        let Some((host, port)) = text.rsplit_once(':') else {
            return Err(invalid("the port is missing: write HOST:PORT"));
        };
        if host.contains(':') || host.parse::<Ipv6Addr>().is_ok() {
            return Err(invalid("an IPv6 address needs brackets: write [ADDRESS]:PORT"));
        }
        if port.parse::<u16>().ok().filter(|port| *port > 0).is_none() {
            return Err(invalid("the port is not a number from 1 to 65535"));
        }
        let is_label = |label: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
            !label.is_empty() && label.len() <= 63 && label.chars().all(is_allowed)
        };
        let name = host.strip_suffix('.').unwrap_or(host);
        if host.len() > HOST_BYTES_MAX || !name.split('.').all(is_label) {
            return Err(invalid("the part before the port is not a host name or an IP address"));
        }
        Ok(Address(text.into()))
    }
}

impl From<SocketAddr> for Address {
    fn from(addr: SocketAddr) -> Address {
        Address(addr.to_string().into())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for Address {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_only_dialable_addresses() {
        for (text, host, port, loopback) in [
            ("127.0.0.1:7601", "127.0.0.1", 7601, true),
            ("[::1]:7601", "::1", 7601, true),
            ("[2001:db8::7]:1", "2001:db8::7", 1, false),
            ("localhost:7601", "localhost", 7601, true),
            ("game-1.example:7601", "game-1.example", 7601, false),
            (
                "cairn-0.cairn.games.svc.cluster.local.:7601",
                "cairn-0.cairn.games.svc.cluster.local.",
                7601,
                false,
            ),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!(
                (address.parts(), address.is_loopback()),
                ((host, port), loopback),
                "{text}"
            );
            assert_eq!(address.to_string(), text);
        }
        for (text, expected) in [
            ("game.example", "port is missing"),
            ("127.0.0.1:0", "port 0"),
            ("game.example:0", "1 to 65535"),
            ("game.example:70000", "1 to 65535"),
            ("::1:7601", "brackets"),
            ("game example:1", "not a host name"),
            ("http://game.example:1", "a URL"),
            (":7601", "not a host name"),
        ] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.to_string().contains(expected), "{text}: {error}");
        }
    }
}

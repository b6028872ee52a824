//! The address of an agent's API: `http://127.0.0.1:PORT`, `https://HOST:PORT[#FINGERPRINT]` or `unix:PATH`.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use cairn_merkle::Digest;

/// The default API port. It is below 32768, outside the ephemeral port range.
pub const API_PORT: u16 = 7600;

pub const GOSSIP_PORT: u16 = 7601;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// Host and port of plain HTTP.
    Http(String),
    /// Host and port of an agent on another machine.
    Https(String),
    /// Host and port of a controller, which must prove that it belongs to the cluster with this id.
    Controller {
        host: String,
        fingerprint: Digest,
    },
    Unix(PathBuf),
}

impl Address {
    /// Returns `HOST:PORT`, or `None` for a Unix socket.
    pub fn host(&self) -> Option<&str> {
        match self {
            Address::Http(host) | Address::Https(host) | Address::Controller { host, .. } => {
                Some(host)
            }
            Address::Unix(_) => None,
        }
    }
}

impl Default for Address {
    fn default() -> Address {
        Address::Http(format!("127.0.0.1:{API_PORT}"))
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Address, String> {
        const HINT: &str = "use http://127.0.0.1:PORT, https://HOST:PORT or unix:PATH";
        if let Some(path) = text.strip_prefix("unix:") {
            if path.is_empty() {
                return Err(format!("no socket path in `{text}`; {HINT}"));
            }
            return Ok(Address::Unix(PathBuf::from(path)));
        }
        if let Some((url, fingerprint)) = text.split_once('#') {
            let Address::Https(host) = url.parse::<Address>()? else {
                return Err(format!(
                    "`{url}` cannot have a fingerprint; use https://HOST:PORT#FINGERPRINT"
                ));
            };
            return match fingerprint.to_ascii_lowercase().parse() {
                Ok(fingerprint) => Ok(Address::Controller { host, fingerprint }),
                Err(_) => Err(format!(
                    "the fingerprint `{fingerprint}` is not 64 hex digits; `cairn keys show DIR` prints it"
                )),
            };
        }
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let address = match scheme {
            "http" => Address::Http,
            "https" => Address::Https,
            _ => return Err(format!("`{text}` is not a valid agent address; {HINT}")),
        };
        let host = rest.trim_end_matches('/');
        let port = host.rsplit_once(':').map(|(name, port)| (name, port.parse::<u16>()));
        match port {
            Some((name, Ok(1..))) if !name.is_empty() && !host.contains('/') => {
                Ok(address(host.to_owned()))
            }
            _ => Err(format!("no host and port in `{text}`; {HINT}")),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Http(host) => write!(f, "http://{host}"),
            Address::Https(host) => write!(f, "https://{host}"),
            Address::Controller { host, fingerprint } => write!(f, "https://{host}#{fingerprint}"),
            Address::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_must_be_complete_and_follow_https() {
        let hex = "ab".repeat(32);
        let parse = |text: String| text.parse::<Address>().map(|address| address.to_string());
        let canonical = format!("https://[::1]:1#{hex}");
        assert_eq!(parse(canonical.clone()), Ok(canonical.clone()));
        assert_eq!(parse(format!("https://[::1]:1/#{}", hex.to_uppercase())), Ok(canonical));
        assert_eq!("unix:a#b".parse::<Address>(), Ok(Address::Unix("a#b".into())));
        for (text, expected) in [
            ("https://a:1#".to_owned(), "64 hex digits"),
            (format!("https://a:1#{}", &hex[..12]), "64 hex digits"),
            (format!("http://a:1#{hex}"), "cannot have a fingerprint"),
            (format!("https://a#{hex}"), "no host and port"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn valid_addresses_round_trip_and_invalid_are_rejected() {
        let texts =
            ["http://127.0.0.1:7600", "http://[::1]:80", "https://a:1", "unix:/run/cairn.sock"];
        for text in texts {
            assert_eq!(text.parse::<Address>().map(|a| a.to_string()), Ok(text.to_owned()));
        }
        assert!("http://127.0.0.1:1/".parse::<Address>().is_ok());
        for text in [
            "",
            "127.0.0.1:1",
            "ftp://a:1",
            "http://a",
            "https://a",
            "http://:1",
            "http://a:0",
            "unix:",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}

//! Finding the agent.
//!
//! An agent lists its listeners in `live/api`, in its state and games directories: one per line, as
//! `unix:PATH` or `http://IP:PORT`, in order of preference. Relative paths are resolved against the
//! directory. Readers skip other lines. Each listener enforces its own access control.

use std::error::Error as _;
use std::path::{Path, PathBuf};

use super::error::Error;
use super::socket::Socket;
use crate::permissions::{self, FileKind};

const DEFAULT: &str = "http://127.0.0.1:7600";
const FILE_BYTES_MAX: u64 = 16 << 10;

/// `DIR/live/api`.
#[must_use]
pub fn api_path(dir: &Path) -> PathBuf {
    dir.join("live").join("api")
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Address {
    /// `HOST:PORT`.
    Tcp(String),
    Unix(PathBuf),
    /// Resolved for every connection, because a restarted agent may have another port.
    Directory(PathBuf),
}

impl Address {
    /// Parses the game's setting or, if that is empty, the environment's.
    pub(super) fn select(agent: &str) -> Result<Address, Error> {
        if !agent.is_empty() {
            return Address::parse(agent);
        }
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        match (variable("CAIRN_ADDR"), variable("CAIRN_GAMES")) {
            (Some(address), _) => Address::parse(&address.to_string_lossy()),
            (None, Some(dir)) => Ok(Address::Directory(dir.into())),
            (None, None) => Address::parse(DEFAULT),
        }
    }

    fn parse(text: &str) -> Result<Address, Error> {
        let authority = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
        let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        let is_authority = authority.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && host.bytes().all(is_host) && port.parse::<u16>().is_ok()
        });
        match text.strip_prefix("unix:") {
            Some(path) if !path.is_empty() => Ok(Address::Unix(path.into())),
            None if is_authority => Ok(Address::Tcp(authority.to_owned())),
            None if !text.contains("://") => Ok(Address::Directory(text.into())),
            _ => Err(Error::Invalid(format!(
                "unsupported agent address {text:?}; use the local agent's games directory, \
                 unix:PATH or http://127.0.0.1:PORT"
            ))),
        }
    }

    /// Returns a socket and its `Host` header, or the errors of all listeners.
    pub(super) fn connect(&self) -> Result<(Socket, String), String> {
        match self {
            Address::Tcp(authority) => Socket::tcp(authority)
                .map(|socket| (socket, authority.clone()))
                .map_err(|error| format!("{authority}: {error}")),
            Address::Unix(path) => Socket::unix(path)
                .map(|socket| (socket, "localhost".to_owned()))
                .map_err(|error| format!("{}: {error}", path.display())),
            Address::Directory(dir) => {
                let mut errors = Vec::new();
                for address in listeners(dir, &read(dir)?) {
                    match address.connect() {
                        Ok(connected) => return Ok(connected),
                        Err(error) => errors.push(error),
                    }
                }
                if errors.is_empty() {
                    return Err("the agent serves only TLS; start it with --socket".to_owned());
                }
                Err(errors.join("; "))
            }
        }
    }
}

fn read(dir: &Path) -> Result<String, String> {
    let path = api_path(dir);
    let checked = permissions::check_dir(dir, FileKind::Data);
    match checked.and_then(|()| permissions::read(&path, FILE_BYTES_MAX, FileKind::Data)) {
        Ok(Some(bytes)) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Ok(None) => Err(format!("{} does not exist; is an agent running there?", path.display())),
        Err(error) => {
            Err(error.source().map_or(error.to_string(), |cause| format!("{error}: {cause}")))
        }
    }
}

fn listeners(dir: &Path, text: &str) -> Vec<Address> {
    let listener = |line| match Address::parse(line).ok()? {
        Address::Unix(path) => Some(Address::Unix(dir.join(path))),
        Address::Directory(_) => None,
        tcp => Some(tcp),
    };
    text.lines().filter_map(listener).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_parses_as_url_socket_or_directory() {
        for (text, expected) in [
            ("http://[::1]:80/", Some(Address::Tcp("[::1]:80".into()))),
            ("localhost:7600", Some(Address::Tcp("localhost:7600".into()))),
            ("unix:/a.sock", Some(Address::Unix("/a.sock".into()))),
            ("/games:1", Some(Address::Directory("/games:1".into()))),
            (r"C:\games", Some(Address::Directory(r"C:\games".into()))),
            ("https://localhost:7600", None),
            ("http://localhost:76000", None),
            ("http://a\r\nb:1", None),
            ("unix:", None),
        ] {
            assert_eq!(Address::parse(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn api_file_of_0_5_is_read_and_unknown_lines_are_skipped() {
        let text = concat!("quic://localhost:1\nlater\n\n", include_str!("api-format-1.txt"));
        let expected = [
            Address::Unix("/mnt/games/../cairn.sock".into()),
            Address::Unix("/run/cairn/cairn.sock".into()),
            Address::Tcp("127.0.0.1:7600".into()),
        ];
        assert_eq!(listeners(Path::new("/mnt/games"), text), expected);
    }
}

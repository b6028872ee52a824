//! The configuration of the etcd connection.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_client::{Certificate, ConnectOptions, Identity, TlsOptions};
use zeroize::Zeroizing;

use crate::CoordinatorError;
use crate::codec::check_name;

/// Keep-alive ping interval for open streams. etcd disconnects clients that ping more often than every 5 s,
/// or without a stream.
const PING_INTERVAL: Duration = Duration::from_secs(6);
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of an etcd coordinator.
///
/// Errors name settings by their environment variables. An empty or partial credential is an error, and never
/// falls back to an anonymous connection.
#[derive(Clone)]
pub struct EtcdConfig {
    /// `http://host:port` or `https://host:port`, at least one (`CAIRN_ETCD_ENDPOINTS`).
    pub endpoints: Vec<String>,
    /// Prefix of every key, such as `/cairn` (`CAIRN_ETCD_PREFIX`). Must be unique to the fleet.
    pub prefix: String,
    /// User for password authentication (`CAIRN_ETCD_USER`).
    pub user: Option<String>,
    /// The user's password (`CAIRN_ETCD_PASSWORD`).
    pub password: Option<Zeroizing<String>>,
    /// A file to use instead of `password` (`CAIRN_ETCD_PASSWORD_FILE`). Reread for each connection, like the
    /// certificates.
    pub password_file: Option<PathBuf>,
    /// The servers' CA, PEM (`CAIRN_ETCD_CA_FILE`). Required for https: the system trust store is not used.
    pub ca_file: Option<PathBuf>,
    /// The client certificate, PEM (`CAIRN_ETCD_CERT_FILE`). Requires `key_file`.
    pub cert_file: Option<PathBuf>,
    /// The client's private key, PEM (`CAIRN_ETCD_KEY_FILE`).
    pub key_file: Option<PathBuf>,
    /// Timeout for connecting. Default 2 s: a local network responds in milliseconds.
    pub connect_timeout: Duration,
    /// Timeout for one attempt of a request. Default 2 s.
    pub attempt_timeout: Duration,
    /// Timeout for a request including retries, after which the coordinator counts as unreachable. Default 6
    /// s: long enough for an etcd election (1 to 2 s) and a restart, short enough for interactive use.
    pub request_timeout: Duration,
    /// Lease TTL, which bounds how long a dead leader delays failover and a dead node stays registered. Whole
    /// seconds, 2 to 60; etcd itself raises anything below about 2 s. Default 3 s: shorter fails over sooner,
    /// longer tolerates slower etcd disks.
    pub lease_ttl: Duration,
}

impl EtcdConfig {
    /// Returns the default settings for `endpoints`, without credentials.
    #[must_use]
    pub fn new(endpoints: Vec<String>) -> EtcdConfig {
        EtcdConfig {
            endpoints,
            prefix: "/cairn".to_owned(),
            user: None,
            password: None,
            password_file: None,
            ca_file: None,
            cert_file: None,
            key_file: None,
            connect_timeout: Duration::from_secs(2),
            attempt_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(6),
            lease_ttl: Duration::from_secs(3),
        }
    }

    /// Validates the settings and reads the credential files, without opening a socket. The options include
    /// the user and password only if `with_user` is set.
    ///
    /// # Errors
    /// [`CoordinatorError::Setting`] naming the setting, [`CoordinatorError::Name`] for the prefix.
    pub(super) fn options(&self, with_user: bool) -> Result<ConnectOptions, CoordinatorError> {
        let secure = self.check_endpoints()?;
        self.check_prefix()?;
        let seconds = self.lease_ttl.as_secs();
        if !(2..=60).contains(&seconds) || self.lease_ttl.subsec_nanos() != 0 {
            let reason = format!("{:?}, expected whole seconds, 2 to 60", self.lease_ttl);
            return Err(setting("lease_ttl", reason));
        }
        let mut options = ConnectOptions::new()
            .with_connect_timeout(self.connect_timeout)
            // Without pings, an unresponsive server stalls a watch for minutes.
            .with_keep_alive(PING_INTERVAL, PING_TIMEOUT)
            .with_keep_alive_while_idle(false)
            // Otherwise a watch stalls silently on a member that has lost its leader.
            .with_require_leader(true)
            .with_auto_token_refresh(true);
        if let Some((user, password)) = self.credentials()?.filter(|_| with_user) {
            options = options.with_user(user, password.as_str());
        }
        if secure {
            options = options.with_tls(self.tls()?);
        }
        Ok(options)
    }

    /// Validates the endpoints and returns whether they use https. Schemes cannot be mixed.
    fn check_endpoints(&self) -> Result<bool, CoordinatorError> {
        if self.endpoints.is_empty() {
            return Err(setting("CAIRN_ETCD_ENDPOINTS", "no endpoint given".to_owned()));
        }
        for endpoint in &self.endpoints {
            let rest = endpoint.strip_prefix("https://").or(endpoint.strip_prefix("http://"));
            let host = rest.map(|rest| rest.trim_end_matches('/'));
            if host.is_some_and(|host| host.contains('@')) {
                // Endpoints appear in logs and errors, so reject this one without echoing it.
                let reason = "an endpoint contains credentials; use CAIRN_ETCD_USER and \
                              CAIRN_ETCD_PASSWORD instead";
                return Err(setting("CAIRN_ETCD_ENDPOINTS", reason.to_owned()));
            }
            if host.is_none_or(|host| host.is_empty() || host.contains('/')) {
                let reason = format!("{endpoint:?}, expected http(s)://host:port");
                return Err(setting("CAIRN_ETCD_ENDPOINTS", reason));
            }
        }
        let secure = self.endpoints.iter().filter(|one| one.starts_with("https://")).count();
        let files = [
            ("CAIRN_ETCD_CA_FILE", &self.ca_file),
            ("CAIRN_ETCD_CERT_FILE", &self.cert_file),
            ("CAIRN_ETCD_KEY_FILE", &self.key_file),
        ];
        if secure == 0 {
            return match files.iter().find(|(_, file)| file.is_some()) {
                // Certificates that would be silently ignored indicate a misconfiguration.
                Some((name, _)) => Err(setting(name, "set, but no endpoint uses https".to_owned())),
                None => Ok(false),
            };
        }
        if secure < self.endpoints.len() {
            let reason = "http and https endpoints cannot be mixed".to_owned();
            return Err(setting("CAIRN_ETCD_ENDPOINTS", reason));
        }
        Ok(true)
    }

    fn check_prefix(&self) -> Result<(), CoordinatorError> {
        let Some(parts) = self.prefix.strip_prefix('/') else {
            let reason = format!("{:?}, expected a leading /", self.prefix);
            return Err(setting("CAIRN_ETCD_PREFIX", reason));
        };
        parts.split('/').try_for_each(|part| check_name("etcd prefix", part))
    }

    fn credentials(&self) -> Result<Option<(&str, Zeroizing<String>)>, CoordinatorError> {
        let empty = |name| Err(setting(name, "empty".to_owned()));
        let (name, password) = match &self.password_file {
            Some(file) => ("CAIRN_ETCD_PASSWORD_FILE", Some(read_password(file)?)),
            None => ("CAIRN_ETCD_PASSWORD", self.password.clone()),
        };
        match (&self.user, password) {
            (None, None) => Ok(None),
            (Some(user), _) if user.is_empty() => empty("CAIRN_ETCD_USER"),
            (_, Some(password)) if password.is_empty() => empty(name),
            (Some(user), Some(password)) => Ok(Some((user, password))),
            (Some(_), None) => Err(setting(name, "required with CAIRN_ETCD_USER".to_owned())),
            (None, Some(_)) => Err(setting("CAIRN_ETCD_USER", format!("required with {name}"))),
        }
    }

    fn tls(&self) -> Result<TlsOptions, CoordinatorError> {
        let Some(ca_file) = &self.ca_file else {
            let reason = "required with https endpoints".to_owned();
            return Err(setting("CAIRN_ETCD_CA_FILE", reason));
        };
        let ca = read_pem("CAIRN_ETCD_CA_FILE", ca_file)?;
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(ca));
        match (&self.cert_file, &self.key_file) {
            (None, None) => Ok(tls),
            (Some(cert), Some(key)) => {
                let cert = read_pem("CAIRN_ETCD_CERT_FILE", cert)?;
                let key = Zeroizing::new(read_pem("CAIRN_ETCD_KEY_FILE", key)?);
                Ok(tls.identity(Identity::from_pem(cert, key.as_slice())))
            }
            (Some(_), None) => {
                Err(setting("CAIRN_ETCD_KEY_FILE", "required with a client certificate".to_owned()))
            }
            (None, Some(_)) => {
                Err(setting("CAIRN_ETCD_CERT_FILE", "required with a client key".to_owned()))
            }
        }
    }
}

impl fmt::Debug for EtcdConfig {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdConfig")
            .field("endpoints", &self.endpoints)
            .field("prefix", &self.prefix)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

const PEM_BYTES_MAX: u64 = 1 << 20;

const PASSWORD_BYTES_MAX: u64 = 4_096;

fn read_pem(name: &'static str, path: &Path) -> Result<Vec<u8>, CoordinatorError> {
    let bytes = read_bounded(name, path, PEM_BYTES_MAX)?;
    if !bytes.windows(11).any(|window| window == b"-----BEGIN ") {
        return Err(setting(name, format!("{}: no PEM block found", path.display())));
    }
    Ok(bytes)
}

fn read_password(path: &Path) -> Result<Zeroizing<String>, CoordinatorError> {
    const NAME: &str = "CAIRN_ETCD_PASSWORD_FILE";
    let bytes = Zeroizing::new(read_bounded(NAME, path, PASSWORD_BYTES_MAX)?);
    let text = std::str::from_utf8(&bytes)
        .map_err(|_| setting(NAME, format!("{}: not valid UTF-8", path.display())))?;
    // Strip the trailing newline that editors add.
    Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
}

fn read_bounded(name: &'static str, path: &Path, limit: u64) -> Result<Vec<u8>, CoordinatorError> {
    let invalid = |reason: String| setting(name, format!("{}: {reason}", path.display()));
    let length = std::fs::metadata(path).map_err(|error| invalid(error.to_string()))?.len();
    if length > limit {
        return Err(invalid(format!("{length} bytes, limit {limit}")));
    }
    std::fs::read(path).map_err(|error| invalid(error.to_string()))
}

fn setting(setting: &'static str, reason: String) -> CoordinatorError {
    CoordinatorError::Setting { setting, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: impl FnOnce(&mut EtcdConfig), expect: &str) {
        let mut config = EtcdConfig::new(vec!["http://127.0.0.1:2379".to_owned()]);
        change(&mut config);
        match config.options(true) {
            Ok(_) => assert_eq!(expect, "", "accepted {config:?}"),
            Err(error) => {
                assert!(!expect.is_empty() && error.to_string().contains(expect), "{error}");
            }
        }
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        let secret = |text: &str| Some(Zeroizing::new(text.to_owned()));
        check(|_| {}, "");
        check(|c| c.endpoints.clear(), "CAIRN_ETCD_ENDPOINTS: no endpoint");
        check(|c| c.endpoints[0] = "127.0.0.1:2379".to_owned(), "expected http(s)://host:port");
        check(|c| c.endpoints[0] = "http://me:secret@b:2379".to_owned(), "contains credentials");
        check(|c| c.endpoints.push("https://b:2379".to_owned()), "cannot be mixed");
        check(|c| c.endpoints[0] = "https://b:2379".to_owned(), "CAIRN_ETCD_CA_FILE: required");
        check(|c| c.ca_file = Some("/nowhere".into()), "no endpoint uses https");
        check(|c| c.prefix = "cairn".to_owned(), "CAIRN_ETCD_PREFIX");
        check(|c| c.prefix = "/a//b".to_owned(), "etcd prefix");
        check(|c| c.prefix = "/fleets/eu-1".to_owned(), "");
        check(|c| c.user = Some("cairn".to_owned()), "CAIRN_ETCD_PASSWORD: required");
        check(|c| c.password = secret("x"), "CAIRN_ETCD_USER: required");
        check(
            |c| (c.user, c.password) = (Some(String::new()), secret("x")),
            "CAIRN_ETCD_USER: empty",
        );
        check(
            |c| (c.user, c.password) = (Some("cairn".to_owned()), secret("")),
            "CAIRN_ETCD_PASSWORD: empty",
        );
        check(|c| (c.user, c.password) = (Some("cairn".to_owned()), secret("x")), "");
        check(
            |c| (c.user, c.password_file) = (Some("cairn".to_owned()), Some("/nowhere".into())),
            "CAIRN_ETCD_PASSWORD_FILE: /nowhere",
        );
        check(|c| c.lease_ttl = Duration::from_millis(2_500), "lease_ttl");
        check(
            |c| {
                c.endpoints[0] = "https://b:2379".to_owned();
                c.ca_file = Some("/nowhere/ca.pem".into());
            },
            "CAIRN_ETCD_CA_FILE: /nowhere/ca.pem",
        );
    }

    #[test]
    fn debug_omits_the_password() {
        let mut config = EtcdConfig::new(vec![]);
        config.password = Some(Zeroizing::new("hunter2".to_owned()));
        assert!(!format!("{config:?}").contains("hunter2"));
    }
}

//! Translates an etcd failure into a readable cause, and classifies it as transient or permanent.
//!
//! etcd-client returns nested errors from gRPC, HTTP/2, TLS and the operating system. The innermost one is
//! the cause.

use std::fmt;
use std::io;

use etcd_client::Error;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cause {
    /// Whether a retry may succeed: no connection, no leader, a timeout or expired credentials. Otherwise the
    /// server rejected the request.
    pub(super) is_transient: bool,
    text: String,
}

/// The condition under which a retry may succeed.
enum Retry {
    Always,
    Never,
    /// After reconnecting and authenticating again, if there are credentials and they were not just rejected.
    WithNewCredentials,
}

/// Known etcd messages, each with an explanation and a retry class. Their gRPC codes are misleading: for
/// example, a change to the users is reported as an invalid argument.
const KNOWN_ERRORS: [(&str, &str, Retry); 12] = [
    // Newer learners answer with `failed precondition`.
    (
        "not supported for learner",
        "this etcd member is a learner, which serves no clients",
        Retry::Always,
    ),
    (
        "no leader",
        "etcd has no leader: a majority of its members are down or partitioned",
        Retry::Always,
    ),
    ("leader changed", "the etcd leader changed during the request", Retry::Always),
    ("request timed out", "etcd timed out waiting for a quorum", Retry::Always),
    ("too many requests", "etcd is overloaded: too many requests", Retry::Always),
    (
        "revision of auth store is old",
        "etcd users or roles changed during the request",
        Retry::Always,
    ),
    ("invalid auth token", "the authentication token expired", Retry::WithNewCredentials),
    (
        "authentication failed",
        "authentication failed: invalid user or password",
        Retry::WithNewCredentials,
    ),
    ("user name is empty", "etcd requires a user and a password", Retry::WithNewCredentials),
    (
        "permission denied",
        "permission denied: the user needs readwrite on the whole prefix",
        Retry::Never,
    ),
    (
        "database space exceeded",
        "the etcd space quota is exhausted: compact and defragment, then disarm the alarm",
        Retry::Never,
    ),
    ("lease not found", "the lease has expired or was revoked", Retry::Never),
];

/// The gRPC codes of other permanent errors, with their names.
const PERMANENT_CODES: [(i32, &str); 7] = [
    (3, "invalid argument"),
    (6, "already exists"),
    (7, "permission denied"),
    (8, "resource exhausted"),
    (9, "failed precondition"),
    (12, "unimplemented"),
    (16, "unauthenticated"),
];

impl Cause {
    pub(super) fn transient(text: impl Into<String>) -> Cause {
        Cause { is_transient: true, text: text.into() }
    }

    /// Classifies an error. `can_reauth` means that the credentials were accepted before, and that a new
    /// connection will present them again.
    pub(super) fn of(error: &Error, can_reauth: bool) -> Cause {
        let message = match error {
            Error::GRpcStatus(status) if std::error::Error::source(status).is_some() => {
                return Cause::transient(innermost(status));
            }
            Error::GRpcStatus(status) => status.message(),
            Error::TransportError(error) => return Cause::transient(innermost(error)),
            Error::LeaseKeepAliveError(message) => message.as_str(),
            Error::InvalidArgs(_) | Error::InvalidUri(_) | Error::InvalidMetadataValue(_) => {
                return Cause { is_transient: false, text: truncated(&error.to_string()) };
            }
            other => return Cause::transient(truncated(&other.to_string())),
        };
        let code = match error {
            Error::GRpcStatus(status) => status.code() as i32,
            _ => 0,
        };
        Cause::of_response(code, message, can_reauth)
    }

    fn of_response(code: i32, message: &str, can_reauth: bool) -> Cause {
        if let Some(known) = Cause::known(message, can_reauth) {
            return known;
        }
        match PERMANENT_CODES.iter().find(|(known, _)| *known == code) {
            Some((_, name)) => {
                Cause { is_transient: false, text: format!("{name}: {}", truncated(message)) }
            }
            None => Cause::transient(truncated(message)),
        }
    }

    /// Explains why the server canceled a watch.
    pub(super) fn of_cancelled_watch(message: &str) -> Cause {
        let text =
            Cause::known(message, true).map_or_else(|| truncated(message), |cause| cause.text);
        Cause::transient(format!("etcd cancelled the watch: {text}"))
    }

    fn known(message: &str, can_reauth: bool) -> Option<Cause> {
        let (_, text, retry) = KNOWN_ERRORS.iter().find(|(part, ..)| message.contains(part))?;
        let is_transient = match retry {
            Retry::Always => true,
            Retry::Never => false,
            Retry::WithNewCredentials => can_reauth,
        };
        Some(Cause { is_transient, text: (*text).to_owned() })
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => {
            "connection refused: nothing is listening on that address".to_owned()
        }
        _ => truncated(&cause.to_string()),
    }
}

pub(super) fn truncated(text: &str) -> String {
    text.chars().take(200).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_errors_are_transient_only_after_a_successful_login() {
        let check = |message: &str, renewed: bool, fresh: bool| {
            for (can_reauth, expect) in [(true, renewed), (false, fresh)] {
                let error = Error::LeaseKeepAliveError(format!("etcdserver: {message}"));
                assert_eq!(
                    Cause::of(&error, can_reauth).is_transient,
                    expect,
                    "{message}, can_reauth: {can_reauth}"
                );
            }
        };
        check("no leader", true, true);
        check("revision of auth store is old", true, true);
        check("invalid auth token", true, false);
        check("authentication failed, invalid user ID or password", true, false);
        check("permission denied", false, false);
        check("mvcc: database space exceeded", false, false);
        check("requested lease not found", false, false);
    }

    #[test]
    fn a_learner_is_the_only_failed_precondition_that_another_endpoint_may_not_have() {
        let is_transient = |message| Cause::of_response(9, message, false).is_transient;
        assert!(is_transient("etcdserver: rpc not supported for learner"));
        assert!(!is_transient("etcdserver: authentication is not enabled"));
    }

    #[test]
    fn cause_is_the_innermost_error() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        assert_eq!(innermost(&refused), "connection refused: nothing is listening on that address");
        let wrapped = io::Error::other(io::Error::other("invalid peer certificate: Expired"));
        assert_eq!(innermost(&wrapped), "invalid peer certificate: Expired");
    }
}

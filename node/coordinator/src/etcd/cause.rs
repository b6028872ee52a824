//! Translates an etcd failure into a readable cause, and classifies it as transient or permanent.
//!
//! etcd-client returns nested errors from gRPC, HTTP/2, TLS and the operating system. The innermost one is
//! the cause.

use std::fmt;
use std::io;

use etcd_client::Error;

/// Why something failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cause {
    /// It may pass: no connection, no leader, too slow, credentials that have to be renewed.
    /// Otherwise the server understood and said no.
    pub(super) passes: bool,
    text: String,
}

/// When asking again may help.
enum Passes {
    Always,
    Never,
    /// On a new connection, which presents its credentials anew: if there are any, and they were not
    /// refused just now.
    WithNewCredentials,
}

/// What etcd says, what it means, and whether it passes. The codes beside these texts mislead: that
/// the users changed arrives as an invalid argument.
const SAID: [(&str, &str, Passes); 11] = [
    (
        "no leader",
        "etcd has no leader: a majority of its members are down or partitioned",
        Passes::Always,
    ),
    ("leader changed", "the etcd leader changed during the request", Passes::Always),
    ("request timed out", "etcd timed out waiting for a quorum", Passes::Always),
    ("too many requests", "etcd is overloaded: too many requests", Passes::Always),
    (
        "revision of auth store is old",
        "etcd users or roles changed during the request",
        Passes::Always,
    ),
    ("invalid auth token", "the authentication token expired", Passes::WithNewCredentials),
    (
        "authentication failed",
        "authentication failed: invalid user or password",
        Passes::WithNewCredentials,
    ),
    ("user name is empty", "etcd requires a user and a password", Passes::WithNewCredentials),
    (
        "permission denied",
        "permission denied: the user needs readwrite on the whole prefix",
        Passes::Never,
    ),
    (
        "database space exceeded",
        "the etcd space quota is exhausted: compact and defragment, then disarm the alarm",
        Passes::Never,
    ),
    ("lease not found", "the lease has expired or was revoked", Passes::Never),
];

/// The gRPC codes of other answers that repeating does not change, with their names.
const FINAL: [(i32, &str); 7] = [
    (3, "invalid argument"),
    (6, "already exists"),
    (7, "permission denied"),
    (8, "resource exhausted"),
    (9, "failed precondition"),
    (12, "unimplemented"),
    (16, "unauthenticated"),
];

impl Cause {
    /// Something that may pass.
    pub(super) fn passing(text: impl Into<String>) -> Cause {
        Cause { passes: true, text: text.into() }
    }

    /// What an error means. `renews`: the credentials were good once, and a new connection presents
    /// them anew.
    pub(super) fn of(error: &Error, renews: bool) -> Cause {
        let said = match error {
            Error::GRpcStatus(status) if std::error::Error::source(status).is_some() => {
                return Cause::passing(innermost(status));
            }
            Error::GRpcStatus(status) => status.message(),
            Error::TransportError(error) => return Cause::passing(innermost(error)),
            Error::LeaseKeepAliveError(said) => said.as_str(),
            Error::InvalidArgs(_) | Error::InvalidUri(_) | Error::InvalidMetadataValue(_) => {
                return Cause { passes: false, text: limited(&error.to_string()) };
            }
            other => return Cause::passing(limited(&other.to_string())),
        };
        if let Some(known) = Cause::known(said, renews) {
            return known;
        }
        let code = match error {
            Error::GRpcStatus(status) => status.code() as i32,
            _ => 0,
        };
        match FINAL.iter().find(|(known, _)| *known == code) {
            Some((_, name)) => Cause { passes: false, text: format!("{name}: {}", limited(said)) },
            None => Cause::passing(limited(said)),
        }
    }

    /// Why the server ended a watch.
    pub(super) fn of_cancelled_watch(said: &str) -> Cause {
        let text = Cause::known(said, true).map_or_else(|| limited(said), |cause| cause.text);
        Cause::passing(format!("etcd cancelled the watch: {text}"))
    }

    fn known(said: &str, renews: bool) -> Option<Cause> {
        let (_, text, passes) = SAID.iter().find(|(part, ..)| said.contains(part))?;
        let passes = match passes {
            Passes::Always => true,
            Passes::Never => false,
            Passes::WithNewCredentials => renews,
        };
        Some(Cause { passes, text: (*text).to_owned() })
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
        _ => limited(&cause.to_string()),
    }
}

/// What the other side says, at most 200 characters of it.
pub(super) fn limited(text: &str) -> String {
    text.chars().take(200).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_tried_again_once_they_were_good() {
        let check = |said: &str, renewed: bool, fresh: bool| {
            for (renews, expect) in [(true, renewed), (false, fresh)] {
                let error = Error::LeaseKeepAliveError(format!("etcdserver: {said}"));
                assert_eq!(Cause::of(&error, renews).passes, expect, "{said}, renews: {renews}");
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
    fn the_cause_is_the_innermost_one() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        assert_eq!(innermost(&refused), "connection refused: nothing is listening on that address");
        let wrapped = io::Error::other(io::Error::other("invalid peer certificate: Expired"));
        assert_eq!(innermost(&wrapped), "invalid peer certificate: Expired");
    }
}

//! Authorization of clients that authenticated with signing keys; see [`cairn_trust::key_auth`].
//!
//! Each request is checked against the current key list, so a revocation also affects open connections. A
//! scope limits requests to its rule sets. The exact channel of a change is checked with the signature in
//! its body, by every node. See [`Caller`] for unsigned requests.

use std::sync::Arc;

use axum::extract::MatchedPath;
use axum::http::StatusCode;
use axum::http::request::Parts;
use cairn_bundle::key::{KeyId, PublicKey};
use cairn_bundle::trust::{KeyEntry, Keyring, Role};
use cairn_core::Privilege;
use cairn_types::problem::Problem;

use crate::Api;
use crate::caller::Caller;
use crate::routes::Route;

/// The keys that a connection's client holds, as a request extension.
#[derive(Clone)]
pub(crate) struct ClientKeys(pub(crate) Arc<[PublicKey]>);

impl ClientKeys {
    /// Returns the entries of the listed keys, or 401 if there are none.
    pub(crate) fn listed<'a>(&self, keyring: &'a Keyring) -> Result<Vec<&'a KeyEntry>, Problem> {
        let entries = keyring.list().entries.iter();
        let listed: Vec<_> = entries.filter(|entry| self.0.contains(&entry.key)).collect();
        if listed.is_empty() { Err(unlisted(keyring, self.0.first())) } else { Ok(listed) }
    }

    /// Checks that one of the keys has a role that may call `route`, for the rule set of the request.
    pub(crate) async fn authorize(
        &self,
        api: &Api,
        route: Option<&Route>,
        request: &mut Parts,
    ) -> Result<(), Problem> {
        let keyring = api.agent.verifier().keyring();
        let listed = self.listed(&keyring)?;
        let Some(route) = route else {
            return match request.extensions.get::<MatchedPath>() {
                Some(_) => {
                    Err(forbidden("role-missing").detail("no role has access to this route"))
                }
                // An unknown path falls through to the usual 404.
                None => Ok(()),
            };
        };
        let roles = route.keys;
        let mut scopes = Vec::new();
        for entry in &listed {
            for role in entry.roles.iter().filter(|role| roles.contains(role)) {
                match scope(&keyring, entry.key.id(), *role) {
                    Some(scope) => scopes.push(scope),
                    None => return Ok(()),
                }
            }
        }
        if scopes.is_empty() {
            // The key for this role may be the one that was revoked.
            let other = self.0.iter().find(|key| listed.iter().all(|entry| entry.key != **key));
            return Err(match other {
                Some(_) if !roles.is_empty() => unlisted(&keyring, other),
                _ => role_missing(route, &listed),
            });
        }
        let privilege = Privilege { is_reader: false, scope: Some(scopes.concat()) };
        Caller { privilege, has_token: false }.admit(api, route.subject, request).await
    }
}

/// Returns the rule sets or channel patterns to which a key's role is limited.
fn scope(keyring: &Keyring, key: KeyId, role: Role) -> Option<&[String]> {
    match role {
        Role::Publisher => keyring.rulesets(key),
        Role::Operator | Role::Bridge | Role::Controller => keyring.scope(key),
    }
}

fn unlisted(keyring: &Keyring, key: Option<&PublicKey>) -> Problem {
    let problem = |code| Problem::of(StatusCode::UNAUTHORIZED, code, "authentication failed");
    let Some(key) = key else {
        return problem("key-missing")
            .detail("the client presented no key")
            .hint("set --keys (CAIRN_KEYS) to the directory with your key");
    };
    match keyring.revoked().iter().find(|revoked| revoked.entry.key == *key) {
        Some(revoked) => problem("key-revoked")
            .detail(format!("the key `{}` ({}) was revoked", revoked.entry.name, key.id()))
            .hint("create a new key with `cairn keys make`, and ask the holder of the root key to add it"),
        None => problem("key-unknown")
            .detail(format!("the key {} is not in key list {}", key.id(), keyring.list().serial))
            .hint("ask the holder of the root key to run `cairn keys add`, then `cairn keys send`"),
    }
}

fn role_missing(route: &Route, listed: &[&KeyEntry]) -> Problem {
    let (problem, method, path) = (forbidden("role-missing"), route.method.as_str(), route.path);
    if route.keys.is_empty() {
        return problem.detail(format!("no signing key grants {method} {path}")).hint(
            "run the command on an agent's host, or use a token (`cairn token`) and an address \
             without #FINGERPRINT",
        );
    }
    let roles: Vec<_> = route.keys.iter().map(|role| format!("{role:?}").to_lowercase()).collect();
    let names: Vec<_> = listed.iter().map(|entry| entry.name.as_str()).collect();
    problem
        .detail(format!(
            "{method} {path} requires the {} role, which is not granted to `{}`",
            roles.join(" or "),
            names.join("` or `")
        ))
        .hint("set --keys (CAIRN_KEYS) to a directory with a key of that role")
}

fn forbidden(code: &'static str) -> Problem {
    Problem::of(StatusCode::FORBIDDEN, code, "the key is not authorized for this request")
}

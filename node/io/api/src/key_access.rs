//! Authorization of clients that authenticated with signing keys; see [`cairn_trust::key_auth`].
//!
//! Each request is checked against the current key list, so a revocation also affects open connections. A
//! scope limits requests to its rule sets. The exact channel of a change is checked with the signature in
//! its body, by every node. The handler of an unsigned change applies the [`KeyScope`] itself.

use std::sync::Arc;

use axum::extract::{FromRequestParts as _, MatchedPath};
use axum::http::StatusCode;
use axum::http::request::Parts;
use cairn_bundle::key::{KeyId, PublicKey};
use cairn_bundle::trust::{KeyEntry, Keyring, Role};
use cairn_merkle::Digest;
use cairn_types::problem::Problem;
use cairn_types::query::{Path, Query};
use serde::Deserialize;

use crate::key_scope::KeyScope;
use crate::routes::{KeyAccess, Route, Subject};
use crate::{Api, stored};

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
        let KeyAccess { roles, subject } = route.keys;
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
        let scope = KeyScope(scopes.concat());
        request.extensions.insert(scope.clone());
        let Some(target) = target(api, subject, request).await? else { return Ok(()) };
        let is_covered = match subject {
            Subject::ExactChannel => scope.covers(&target),
            _ => scope.0.iter().any(|pattern| ruleset_of(pattern) == target),
        };
        if is_covered {
            return Ok(());
        }
        Err(scope
            .refuse(&target)
            .hint("choose a channel in that scope with --channel, or use another key"))
    }
}

/// Returns the rule sets or channel patterns to which a key's role is limited.
fn scope(keyring: &Keyring, key: KeyId, role: Role) -> Option<&[String]> {
    match role {
        Role::Publisher => keyring.rulesets(key),
        Role::Operator | Role::Bridge | Role::Controller => keyring.scope(key),
    }
}

fn ruleset_of(channel: &str) -> &str {
    channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset)
}

/// The query parameters that can select a rule set.
#[derive(Deserialize)]
struct Selection {
    channel: Option<String>,
    ruleset: Option<String>,
    digest: Option<Digest>,
}

/// Returns the rule set that the route's handler will use, or the channel for [`Subject::ExactChannel`].
/// Returns `None` if the head of the request selects none.
async fn target(
    api: &Api,
    subject: Subject,
    request: &mut Parts,
) -> Result<Option<String>, Problem> {
    let Query(query) = Query::<Selection>::from_request_parts(request, api).await?;
    let channel = match (subject, query) {
        (Subject::Fleet | Subject::SignedBody | Subject::Handler, _)
        | (Subject::ChannelOrFleet, Selection { channel: None, .. }) => {
            return Ok(None);
        }
        (Subject::Path, _) => {
            let Path((ruleset, _)) =
                Path::<(String, String)>::from_request_parts(request, api).await?;
            return Ok(Some(ruleset));
        }
        (Subject::RulesetOrChannel, Selection { ruleset: Some(ruleset), .. }) => {
            return Ok(Some(ruleset));
        }
        (Subject::DigestOrChannel, Selection { digest: Some(digest), .. }) => {
            let store = api.agent.store().clone();
            let manifest = tokio::task::spawn_blocking(move || stored::manifest(&store, digest));
            return match manifest.await.map_err(Problem::stopped)? {
                Some(manifest) => Ok(Some(manifest.ruleset)),
                None => Err(stored::unknown_version(digest.to_string())),
            };
        }
        (_, Selection { channel: Some(channel), .. }) => channel,
        (_, Selection { channel: None, .. }) => api.managed_or_default(None).await?,
    };
    Ok(Some(match subject {
        Subject::ExactChannel => channel,
        _ => ruleset_of(&channel).to_owned(),
    }))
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
    if route.keys.roles.is_empty() {
        return problem.detail(format!("no signing key grants {method} {path}")).hint(
            "run the command on an agent's host, or use a token (`cairn token`) and an address \
             without #FINGERPRINT",
        );
    }
    let roles: Vec<_> =
        route.keys.roles.iter().map(|role| format!("{role:?}").to_lowercase()).collect();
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

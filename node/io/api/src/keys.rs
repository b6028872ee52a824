//! `/v1/keys`: the key list of the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::RenewKeysError;
use cairn_bundle::trust::{KEY_LIST_BYTES_MAX, Keyring, SignedKeyList, Succession, succession};
use cairn_control::records::key_list::{self, Grants, Loss};
use cairn_control::records::revocation::{InUse, Lapse};
use cairn_merkle::Digest;
use cairn_types::keys::{KeyListOutcome, KeysResponse};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use cairn_types::signers::Signer;

use crate::{Api, body};

#[derive(Debug, serde::Deserialize)]
pub struct InstallQuery {
    /// Lets the list end the decisions of revoked keys, and a new root drop what its predecessor signed.
    #[serde(default)]
    discard: bool,
    /// The comma-separated ids of revoked keys whose decisions the list may end, including those that the
    /// current list keeps.
    #[serde(default)]
    discard_keys: String,
}

/// `GET`: returns the key list in effect, in the `keys.list` format.
pub async fn read(State(api): State<Api>) -> Response {
    ([(CONTENT_TYPE, "application/octet-stream")], api.agent.verifier().list_bytes())
        .into_response()
}

/// `POST`: installs a signed key list in the `keys.list` format. Responds with 200 even if the agent's is newer.
///
/// # Errors
/// 409 if the list comes from an outdated copy or would end a live decision, 422 if verification fails, 500 if the
/// list took effect but could not be saved.
pub async fn install(
    State(api): State<Api>,
    Query(query): Query<InstallQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let list = body::read(&headers, body, KEY_LIST_BYTES_MAX).await?;
    let current = api.agent.verifier().keyring();
    match SignedKeyList::decode(&list).map(|list| (succession(&current, &list), list)) {
        Ok((Succession::Accept(next), _)) if !query.discard || next.root() == current.root() => {
            check(&api, &query, &current, &next).await?;
        }
        // Its revocations never took effect, so the agent must not report them as lost.
        Ok((Succession::Older, list)) if list != *current.signed() => {
            let (result, serial) = (KeyListOutcome::Older, current.list().serial);
            return Ok(Json(KeysResponse { result, serial }).into_response());
        }
        _ => {}
    }
    let renewed = api.agent.renew_keys(list).await.map_err(|error| to_problem(&error))?;
    Ok(Json(renewed).into_response())
}

/// Refuses a list that would lose something without being asked to.
async fn check(
    api: &Api,
    query: &InstallQuery,
    current: &Keyring,
    next: &Keyring,
) -> Result<(), Problem> {
    let (mut current, next) = (Grants::from(current), Grants::from(next));
    for key in query.discard_keys.split(',').filter(|key| next.revoked.contains_key(*key)) {
        current.discard(key);
    }
    let views = api.agent.channel_views().await.map_err(Problem::stopped)?;
    let in_use = InUse {
        channels: views.iter().map(|view| view.view()).collect::<Result<_, _>>()?,
        kills: api.agent.kills(None).await.map_err(Problem::stopped)?,
    };
    let status = api.agent.status().await.map_err(Problem::stopped)?;
    let has_new_root = next.root != current.root;
    if status.may_lack_records() && !query.discard && (has_new_root || current.loses_decider(&next))
    {
        return Err(refusal(
            "this agent has not heard from its fleet, whose decisions the list could undo",
            "wait until `cairn status` lists the hosts, then run `cairn keys pull`; or pass --discard",
        ));
    }
    let digests = in_use.digests();
    let mut losses = key_list::losses(&current, &next, |one| digests.contains(one));
    // A new root ends the finding about revocations that were lost earlier.
    if has_new_root {
        let mut lost = status.keys.reinstated;
        lost.retain(|name| next.listed.values().any(|listed| listed == name));
        losses.extend(lost.into_iter().map(Loss::Revocation));
    }
    if !losses.is_empty() {
        let mut hint =
            "it was edited from an outdated copy: run `cairn keys pull`, and repeat the change"
                .to_owned();
        if has_new_root {
            hint.push_str(
                "; if a stolen root key made those changes, run `cairn keys send --discard`",
            );
        }
        return Err(refusal(format!("it would lose {}", join(&losses)), hint));
    }
    match in_use.lapses(&current, &next, |key| Some(Signer::of(key)?.id)) {
        lapses if lapses.is_empty() || query.discard => Ok(()),
        lapses => Err(refusal(format!("it would end {}", join(&lapses)), remedy(&lapses, &next))),
    }
}

/// Names the keys to revoke again, each with the flags that keep its decisions offline.
fn remedy(lapses: &[Lapse], next: &Grants) -> String {
    let mut by_key = BTreeMap::<&str, BTreeSet<Digest>>::new();
    for lapse in lapses {
        by_key.entry(&lapse.key).or_default().extend(&lapse.digests);
    }
    let commands = by_key.into_iter().map(|(key, digests)| {
        let flags: Vec<String> = digests.iter().map(|digest| format!("--keep {digest}")).collect();
        let name = next.name(key).unwrap_or(key);
        format!("repeat `cairn keys revoke` for `{name}` ({key}; offline, add {})", flags.join(" "))
    });
    let commands = commands.collect::<Vec<_>>().join(" and ");
    format!("if a thief made these decisions, add --discard. To keep them, {commands}")
}

fn join(all: &[impl ToString]) -> String {
    all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn refusal(detail: impl Into<String>, hint: impl Into<String>) -> Problem {
    Problem::of(StatusCode::CONFLICT, "keys-outdated", "the key list was refused")
        .detail(detail)
        .hint(hint)
}

fn to_problem(error: &RenewKeysError) -> Problem {
    let (status, code, title) = match error {
        RenewKeysError::Refused(_) => {
            (StatusCode::UNPROCESSABLE_ENTITY, "keys-refused", "the key list was refused")
        }
        RenewKeysError::NotSaved { .. } => {
            (StatusCode::INTERNAL_SERVER_ERROR, "keys-not-kept", "the key list was not saved")
        }
        RenewKeysError::Stopped(stopped) => return Problem::stopped(stopped),
    };
    Problem::of(status, code, title).detail(error.to_string()).hint(error.hint())
}

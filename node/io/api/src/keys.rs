//! `/v1/keys`: the key list of the whole cluster.

use std::collections::BTreeSet;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::RenewKeysError;
use cairn_bundle::trust::{KEY_LIST_BYTES_MAX, Keyring, SignedKeyList, Succession, succession};
use cairn_control::records::key_list::{self, Loss};
use cairn_merkle::Digest;
use cairn_types::keys::{KeyListOutcome, KeysResponse};
use cairn_types::problem::Problem;
use cairn_types::query::Query;

use crate::{Api, body};

#[derive(Debug, serde::Deserialize)]
pub struct InstallQuery {
    /// Lets a new root drop what its predecessor signed.
    #[serde(default)]
    discard: bool,
}

/// `GET`: returns the key list in effect, in the `keys.list` format.
pub async fn read(State(api): State<Api>) -> Response {
    ([(CONTENT_TYPE, "application/octet-stream")], api.agent.verifier().list_bytes())
        .into_response()
}

/// `POST`: installs a signed key list in the `keys.list` format. Responds with 200 even if the agent's is newer.
///
/// # Errors
/// 409 if the list comes from an outdated copy, 422 if verification fails, 500 if the list took effect but could
/// not be saved.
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
            check_losses(&api, &current, &next).await?;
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

async fn check_losses(api: &Api, current: &Keyring, next: &Keyring) -> Result<(), Problem> {
    let mut in_use = BTreeSet::<Digest>::new();
    for view in api.agent.channel_views().await.map_err(Problem::stopped)? {
        let channel = view.view()?;
        in_use
            .extend(channel.signed_records().chain(channel.versions.iter().map(|one| one.digest)));
    }
    let kills = api.agent.kills(None).await.map_err(Problem::stopped)?;
    in_use.extend(kills.into_iter().flat_map(|kill| kill.signed));
    let mut losses = key_list::losses(&current.into(), &next.into(), |one| in_use.contains(one));
    // A new root ends the finding about revocations that were lost earlier.
    if next.root() != current.root() {
        let status = api.agent.status().await.map_err(Problem::stopped)?;
        if status.may_lack_records() {
            return Err(Problem::of(StatusCode::CONFLICT, "keys-outdated", "the key list was refused")
                .detail("this agent has not heard from its fleet, whose revocations a new root could undo")
                .hint("wait until `cairn status` lists the hosts, then run `cairn keys pull`; or pass --discard"));
        }
        let mut lost = status.keys.reinstated;
        lost.retain(|name| next.list().entries.iter().any(|entry| entry.name == *name));
        losses.extend(lost.into_iter().map(Loss::Revocation));
    }
    if losses.is_empty() {
        return Ok(());
    }
    let losses: Vec<String> = losses.iter().map(Loss::to_string).collect();
    let mut hint =
        "it was edited from an outdated copy: run `cairn keys pull`, and repeat the change"
            .to_owned();
    if next.root() != current.root() {
        hint.push_str("; if a stolen root key made those changes, run `cairn keys send --discard`");
    }
    Err(Problem::of(StatusCode::CONFLICT, "keys-outdated", "the key list was refused")
        .detail(format!("it would lose {}", losses.join(", ")))
        .hint(hint))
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

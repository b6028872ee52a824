//! `POST /v1/keys`: a new key list for the whole cluster.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::RenewKeysError;
use cairn_bundle::trust::{KEY_LIST_BYTES_MAX, SignedKeyList, Succession, succession};
use cairn_types::problem::Problem;

use crate::{Api, body};

/// Installs a signed key list in the `keys.list` format. Responds with 200 even if the agent's is newer.
///
/// # Errors
/// 422 if verification fails, 500 if the list took effect but could not be saved.
pub async fn install(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let list = body::read(&headers, body, KEY_LIST_BYTES_MAX).await?;
    check_members(&api, &list).await?;
    let renewed = api.agent.renew_keys(list).await.map_err(|error| to_problem(&error))?;
    Ok(Json(renewed).into_response())
}

/// Refuses the first approval rule while older agents are members, because they would stop following changes.
async fn check_members(api: &Api, list: &[u8]) -> Result<(), Problem> {
    let current = api.agent.verifier().keyring();
    let next = SignedKeyList::decode(list).map(|list| succession(&current, &list));
    let has_rule =
        matches!(next, Ok(Succession::Accept(next)) if !next.approvals().rules.is_empty());
    if !has_rule || !current.approvals().rules.is_empty() {
        return Ok(());
    }
    // The view of any name lists the outdated nodes of the whole fleet.
    let view = api.agent.channel_view("").await.map_err(Problem::stopped)?;
    view.admit_approval_rule().map_err(|refusal| {
        Problem::of(StatusCode::UNPROCESSABLE_ENTITY, "keys-refused", "the key list was refused")
            .detail(refusal.to_string())
            .hint("upgrade them, or remove the rule with `cairn keys approval --off`")
    })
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

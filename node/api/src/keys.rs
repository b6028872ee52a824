//! `POST /v1/keys`: a new key list for the whole cluster.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::RenewKeysError;
use cairn_bundle::trust::KEY_LIST_BYTES_MAX;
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
    let renewed = api.agent.renew_keys(list).await.map_err(|error| to_problem(&error))?;
    Ok(Json(renewed).into_response())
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

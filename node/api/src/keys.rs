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

/// Body: a signed list, as it lies in `keys.list`. 200 also when the agent has a later one.
///
/// # Errors
/// 422 when the list is not to be believed, 500 when it is in force and could not be kept.
pub async fn renew(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let list = body::read(&headers, body, KEY_LIST_BYTES_MAX).await?;
    let renewed = api.agent.renew_keys(list).await.map_err(|error| refused(&error))?;
    Ok(Json(renewed).into_response())
}

fn refused(error: &RenewKeysError) -> Problem {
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

//! `/livez` and `/readyz`: liveness and readiness probes, with optional details for operators.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;

use crate::Api;

/// Query of `/readyz`.
#[derive(Debug, Deserialize)]
pub struct Verbosity {
    verbose: Option<String>,
}

/// The process answers.
pub async fn live() -> &'static str {
    "ok\n"
}

/// Whether a last-good rule set answers reads on every channel. Never whether the coordinator is
/// reachable: that is one of the lines that `?verbose` adds.
///
/// # Errors
/// 503 when it is not ready, with the same body as a success.
pub async fn ready(
    State(api): State<Api>,
    Query(query): Query<Verbosity>,
) -> Result<Response, Problem> {
    respond(&api, query.verbose.is_some()).await
}

/// The same without details.
///
/// # Errors
/// As [`ready`].
pub async fn ready_briefly(State(api): State<Api>) -> Result<Response, Problem> {
    respond(&api, false).await
}

async fn respond(api: &Api, is_verbose: bool) -> Result<Response, Problem> {
    let readiness = api.agent.readiness().await.map_err(Problem::stopped)?;
    let status = match readiness.ready {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let word = if readiness.ready { "ok\n" } else { "not ready\n" };
    Ok(match is_verbose {
        true => (status, Json(readiness)).into_response(),
        false => (status, word).into_response(),
    })
}

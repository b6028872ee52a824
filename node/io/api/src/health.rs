//! `/livez` and `/readyz`: liveness and readiness probes, with optional details for operators.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;

use crate::Api;

/// Time for the event loop to report readiness. The chart's probes wait five seconds.
const READY_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Deserialize)]
pub struct Verbosity {
    verbose: Option<String>,
}

/// Succeeds whenever the process is responsive.
pub async fn live() -> &'static str {
    "ok\n"
}

/// Reports whether every channel has a live version. Coordinator reachability never affects readiness, and
/// appears only with `?verbose`.
///
/// # Errors
/// 503 if the agent is not ready, with the same body format; a problem document if its event loop stalls.
pub async fn ready(
    State(api): State<Api>,
    Query(query): Query<Verbosity>,
) -> Result<Response, Problem> {
    respond(&api, query.verbose.is_some()).await
}

/// Like [`ready`], but ignores `?verbose`.
pub async fn ready_plain(State(api): State<Api>) -> Result<Response, Problem> {
    respond(&api, false).await
}

async fn respond(api: &Api, is_verbose: bool) -> Result<Response, Problem> {
    let Ok(readiness) = tokio::time::timeout(READY_TIMEOUT, api.agent.readiness()).await else {
        return Err(Problem::of(
            StatusCode::SERVICE_UNAVAILABLE,
            "unavailable",
            "the agent is stalled",
        )
        .detail(format!("its event loop did not respond within {READY_TIMEOUT:?}"))
        .hint("check the host's disk and CPU"));
    };
    let readiness = readiness.map_err(Problem::stopped)?;
    let status = match readiness.ready {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let text = if readiness.ready { "ok\n" } else { "not ready\n" };
    Ok(match is_verbose {
        true => (status, Json(readiness)).into_response(),
        false => (status, text).into_response(),
    })
}

//! `GET /v1/status`: this node's view of itself and the fleet.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;

use crate::Api;

/// Returns this node's view of itself, its peers, its channels and the coordinator.
pub async fn read(State(api): State<Api>, headers: HeaderMap) -> Result<Response, Problem> {
    let mut status = api.agent.status().await.map_err(Problem::stopped)?;
    // CLIs and bridges before 0.6 send no `User-Agent`.
    if !headers.contains_key(header::USER_AGENT) {
        status.add_placeholders();
    }
    Ok(Json(status).into_response())
}

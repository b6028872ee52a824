//! `GET /v1/status`: this node's view of itself and the fleet.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;

use crate::Api;

/// The node, its members, its channels and the coordinator as seen from here.
///
/// # Errors
/// 503 when the agent is stopping.
pub async fn read(State(api): State<Api>, headers: HeaderMap) -> Result<Response, Problem> {
    let mut status = api.agent.status().await.map_err(Problem::stopped)?;
    // Command lines and bridges before 0.6 send none.
    if !headers.contains_key(header::USER_AGENT) {
        status.add_placeholders();
    }
    Ok(Json(status).into_response())
}

//! `GET /v1/status`: this node's view of itself and the fleet.

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;

use crate::{Api, wait};

/// Unknown parameters are ignored, as in the releases in which this route had none.
#[derive(Debug, Deserialize)]
pub struct StatusQuery {
    channel: Option<String>,
    generation: Option<u64>,
    wait: Option<String>,
}

/// Returns this node's view of itself, its peers, its channels and the coordinator.
/// With `generation`, it first waits up to `wait` for the live nodes of `channel` to activate it.
pub async fn read(
    State(api): State<Api>,
    Query(query): Query<StatusQuery>,
) -> Result<Response, Problem> {
    if let Some(generation) = query.generation {
        let wait = wait::parse(query.wait.as_deref())?;
        let channel = match query.channel {
            Some(channel) => channel,
            None => api.managed_or_default(None).await?,
        };
        let _ = tokio::time::timeout(wait, api.agent.await_activation(channel, generation)).await;
    }
    let status = api.agent.status().await.map_err(Problem::stopped)?;
    Ok(Json(status).into_response())
}

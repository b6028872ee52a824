//! `POST /v1/repair`: ends the drift of this host's servers.

use axum::Json;
use axum::extract::State;
use cairn_types::problem::Problem;
use cairn_types::repair::Repairs;

use crate::Api;

/// Restores the managed files, and reloads the servers that may differ from them.
///
/// # Errors
/// 503 if the agent is stopping.
pub async fn run(State(api): State<Api>) -> Result<Json<Repairs>, Problem> {
    api.agent.repair().await.map(Json).map_err(Problem::stopped)
}

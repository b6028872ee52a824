//! `POST /v1/repair`: ends the drift of this host's servers.

use axum::Json;
use axum::extract::State;
use cairn_types::problem::Problem;
use cairn_types::repair::Repairs;

use crate::Api;
use crate::caller::Caller;

/// Restores the managed files, and reloads the servers that may differ from them. Servers outside the
/// scope of the client's key, or of its token's signer, are left alone.
///
/// # Errors
/// 403 if the scope includes none of this agent's channels, 503 if the agent is stopping.
pub(crate) async fn run(State(api): State<Api>, caller: Caller) -> Result<Json<Repairs>, Problem> {
    // A controller without channels has nothing to repair, in any scope.
    let channels =
        if api.agent.channels().is_empty() { Vec::new() } else { caller.served(&api)? };
    api.agent.repair(channels).await.map(Json).map_err(Problem::stopped)
}

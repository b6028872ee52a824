//! `POST /v1/repair`: ends the drift of this host's servers.

use axum::extract::State;
use axum::{Extension, Json};
use cairn_types::problem::Problem;
use cairn_types::repair::Repairs;
use cairn_types::text::name_list;

use crate::Api;
use crate::key_scope::KeyScope;

/// Restores the managed files, and reloads the servers that may differ from them. Servers outside the
/// scope of the client's key, or of its token's signer, are left alone.
///
/// # Errors
/// 403 if the scope includes none of this agent's channels, 503 if the agent is stopping.
pub(crate) async fn run(
    State(api): State<Api>,
    scope: Option<Extension<KeyScope>>,
) -> Result<Json<Repairs>, Problem> {
    let served = api.agent.channels();
    let mut channels = served.to_vec();
    if let Some(scope) = scope {
        channels.retain(|channel| scope.covers(channel));
        if channels.is_empty() && !served.is_empty() {
            return Err(scope.refuse(&name_list(served)));
        }
    }
    api.agent.repair(channels).await.map(Json).map_err(Problem::stopped)
}

//! Refuses the commands and bridges of releases before the previous one.
//!
//! They state their release as `User-Agent: cairn/X.Y.Z`. Games and other programs do not, and are never refused.

use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;
use cairn_types::release::{Release, UPGRADE_HINT};

use crate::body;

/// Returns the release of the client, if it is one of Cairn's own programs.
pub(crate) fn client_release(headers: &HeaderMap) -> Option<Release> {
    Release::parse(headers.get(USER_AGENT)?.to_str().ok()?.strip_prefix("cairn/")?)
}

/// Responds with 400, on which these clients print the problem and exit. They would retry a 5xx.
pub(crate) async fn refuse(release: Release, body: Body) -> Response {
    body::discard(body).await;
    let detail = format!("it is Cairn {release}, and the agent is Cairn {}", Release::CURRENT);
    Problem::bad("client-outdated", "this client is too old", detail)
        .hint(UPGRADE_HINT)
        .into_response()
}

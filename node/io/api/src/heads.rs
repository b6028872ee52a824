//! `GET /v1/heads/DIGEST`: a version's head, as signed by its publisher.

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use cairn_merkle::Digest;
use cairn_types::problem::Problem;
use cairn_types::query::Path;

use crate::{Api, stored};

/// Returns the postcard-encoded [`cairn_gossip::BundleHead`] of a stored version. A directive that is signed
/// under a policy embeds it in its delegation proof.
///
/// # Errors
/// 404 if the version is not stored on this agent.
pub async fn read(State(api): State<Api>, Path(digest): Path<Digest>) -> Result<Response, Problem> {
    let store = api.agent.store().clone();
    let heads = tokio::task::spawn_blocking(move || store.heads()).await;
    let corrupt = |reason: String| {
        Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "corrupt", "cannot read the stored versions")
            .detail(reason)
    };
    let heads = heads.map_err(Problem::stopped)?.map_err(|error| corrupt(error.to_string()))?;
    let head = heads
        .into_iter()
        .find(|head| head.bundle.digest == digest)
        .ok_or_else(|| stored::unknown_version(digest.to_string()))?;
    let bytes = postcard::to_vec(&head).map_err(|error| corrupt(error.to_string()))?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

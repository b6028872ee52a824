//! `PUT /v1/bundles`: uploads a bundle, which is verified, registered (create-only), stored and announced.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::AddBundleError;
use cairn_bundle::upload::Upload;
use cairn_trust::identity::Package;
use cairn_types::problem::Problem;
use cairn_types::versions::UPLOAD_BYTES_MAX;
use tokio::sync::Semaphore;

use crate::{Api, body, versions};

/// Uploads read at once; others wait. Each holds its bytes about three times until it is on disk.
const UPLOADS_MAX: usize = 2;
/// How long one may take to arrive: a client that stalls must not keep others from publishing.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
static UPLOADING: Semaphore = Semaphore::const_new(UPLOADS_MAX);

/// Body: an encoded [`Package`]. 201 when it is new, 200 when the very same was there.
///
/// # Errors
/// 409 when the version exists with other content, 422 when something in the package does not
/// hold, 503 `coordinator-unreachable`.
pub async fn upload(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let _turn = UPLOADING.acquire().await.map_err(Problem::stopped)?;
    let arriving = body::read(&headers, body, UPLOAD_BYTES_MAX);
    let bytes = tokio::time::timeout(UPLOAD_TIMEOUT, arriving).await.map_err(|_| {
        Problem::of(StatusCode::REQUEST_TIMEOUT, "upload-slow", "bundle upload timed out")
            .detail(format!("the upload was incomplete after {UPLOAD_TIMEOUT:?}"))
    })??;
    let malformed = |reason: String, hint: &str| {
        Problem::of(StatusCode::UNPROCESSABLE_ENTITY, "bad-bundle", "invalid bundle")
            .detail(reason)
            .hint(hint)
    };
    let package = Package::decode(&bytes).map_err(|fault| {
        malformed(
            fault.to_string(),
            "upload with `cairn publish`, using the same Cairn version as the agent",
        )
    })?;
    let upload = Upload::decode(&package.upload)
        .map_err(|error| malformed(error.to_string(), error.hint()))?;
    let stored = api
        .agent
        .add_bundle(package.head, upload.envelope.encode(), upload.blobs.into_values().collect())
        .await
        .map_err(|error| refused(&error))?;
    let status = if stored.already { StatusCode::OK } else { StatusCode::CREATED };
    Ok((status, Json(stored)).into_response())
}

fn refused(error: &AddBundleError) -> Problem {
    let (status, code) = match error {
        AddBundleError::Rejected { .. } | AddBundleError::MissingFragment { .. } => {
            (StatusCode::UNPROCESSABLE_ENTITY, "bundle-rejected")
        }
        AddBundleError::VersionExists { .. } => (StatusCode::CONFLICT, "version-exists"),
        AddBundleError::NoCoordinator(error) => return versions::no_coordinator(error),
        AddBundleError::NotDurable { .. } => (StatusCode::SERVICE_UNAVAILABLE, "not-durable"),
        AddBundleError::DiskFull { .. } => (StatusCode::INSUFFICIENT_STORAGE, "disk-full"),
        AddBundleError::Unreachable { .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, "coordinator-unreachable")
        }
        AddBundleError::Stopped(_) => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
    };
    let mut problem = Problem::of(status, code, "the bundle was not published");
    problem.hint = error.hint().map(str::to_owned);
    problem.detail(error.to_string())
}

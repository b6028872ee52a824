//! `PUT /v1/bundles`: uploads a bundle, which is verified, registered (create-only), stored and announced.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::{AddBundleError, Intake};
use cairn_bundle::upload::Upload;
use cairn_trust::identity::{OFFER_BYTES_MAX, OFFER_FORMAT, Offer, Package};
use cairn_types::deflate;
use cairn_types::problem::Problem;
use cairn_types::versions::{Missing, Stored, UPLOAD_BYTES_MAX};
use hyper::body::Body as _;
use tokio::sync::Semaphore;

use crate::upload_body::UploadBody;
use crate::{Api, versions};

/// Limits concurrent buffered uploads. Each holds two copies of its bytes until it is on disk.
static BUFFERED_UPLOADS: Semaphore = Semaphore::const_new(2);
/// Limits concurrent streamed uploads. Each holds one fragment at a time.
static STREAMED_UPLOADS: Semaphore = Semaphore::const_new(8);

/// Accepts an encoded [`Package`], or an [`Offer`] and its fragments. Responds with 201 for a new bundle, 200
/// for an identical existing bundle, and 202 if an offer omits fragments that this controller is missing.
///
/// # Errors
/// 409 if the version exists with other content, 413 if it is too large, 422 if verification fails, 503
/// `coordinator-unreachable`.
pub async fn upload(State(api): State<Api>, body: Body) -> Result<Response, Problem> {
    let (declared, limit) = (body.size_hint().lower(), UPLOAD_BYTES_MAX as u64);
    if declared > limit {
        return Err(Problem::too_large("the body", Some(declared), limit)
            .hint("a version holds at most 64 MiB; remove or split its largest files and tables"));
    }
    let mut reader = UploadBody::new(body, limit);
    let response = match reader.peek().await? {
        Some(OFFER_FORMAT) => upload_streamed(&api, &mut reader).await,
        _ => upload_buffered(&api, &mut reader).await,
    };
    reader.drain();
    response
}

async fn upload_buffered(api: &Api, reader: &mut UploadBody) -> Result<Response, Problem> {
    let _permit = BUFFERED_UPLOADS.acquire().await.map_err(Problem::stopped)?;
    let bytes = reader.take(usize::MAX).await?;
    let (head, upload) = blocking(move || {
        let Package { head, upload } = Package::decode(&bytes).map_err(malformed)?;
        drop(bytes);
        let upload = Upload::decode(&upload).map_err(|e| malformed(&e).hint(e.hint()))?;
        Ok((head, upload))
    })
    .await?;
    let (envelope, blobs) = (upload.envelope.encode(), upload.blobs.into_values().collect());
    api.agent.add_bundle(head, envelope, blobs).await.map(to_response).map_err(to_problem)
}

async fn upload_streamed(api: &Api, reader: &mut UploadBody) -> Result<Response, Problem> {
    let _permit = STREAMED_UPLOADS.acquire().await.map_err(Problem::stopped)?;
    reader.take(1).await?;
    let offer = read_part(reader, "the offer", OFFER_BYTES_MAX).await?;
    let Offer { head, envelope, included } = Offer::decode(&offer).map_err(malformed)?;
    let intake = api.agent.begin_bundle(head, envelope).await.map_err(to_problem)?;
    let fragments = intake.fragments();
    let lengths = included.iter().map(|at| match fragments.get(usize::from(*at)) {
        Some(blob) => Ok(blob.length_bytes as usize),
        None => Err(malformed(format!("it includes fragment {at} of {}", fragments.len()))),
    });
    let lengths: Vec<usize> = lengths.collect::<Result<_, _>>()?;
    let mut intake = match blocking(move || reuse_others(intake, &included)).await? {
        Ok(intake) => intake,
        Err(missing) => return Ok((StatusCode::ACCEPTED, Json(missing)).into_response()),
    };
    for length in lengths {
        let bytes = read_part(reader, "a fragment", length).await?;
        intake = blocking(move || {
            let bytes = match bytes.len() < length {
                true => deflate::expand(&bytes, length).map_err(malformed)?,
                false => bytes,
            };
            intake.add(bytes).map(|()| intake).map_err(to_problem)
        })
        .await?;
    }
    if reader.peek().await?.is_some() {
        return Err(malformed("the upload continues after its last fragment"));
    }
    api.agent.finish_bundle(intake).await.map(to_response).map_err(to_problem)
}

/// Loads the fragments that are not `included` from the store.
fn reuse_others(mut intake: Intake, included: &[u16]) -> Result<Result<Intake, Missing>, Problem> {
    let mut missing = Vec::new();
    for (at, blob) in (0..=u16::MAX).zip(intake.fragments().to_vec()) {
        if included.binary_search(&at).is_err() && !intake.reuse(blob.digest).map_err(to_problem)? {
            missing.push(at);
        }
    }
    Ok(if missing.is_empty() { Ok(intake) } else { Err(Missing { missing }) })
}

/// Reads a length-prefixed part.
async fn read_part(
    reader: &mut UploadBody,
    label: &str,
    bytes_max: usize,
) -> Result<Vec<u8>, Problem> {
    let truncated = || malformed(format!("the upload ends within {label}"));
    let length = reader.take(4).await?.try_into().map_err(|_| truncated())?;
    let length = u32::from_le_bytes(length) as usize;
    if length > bytes_max {
        return Err(malformed(format!("{label} is {length} bytes, limit {bytes_max}")));
    }
    Some(reader.take(length).await?).filter(|bytes| bytes.len() == length).ok_or_else(truncated)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    tokio::task::spawn_blocking(work).await.map_err(Problem::stopped)?
}

fn to_response(stored: Stored) -> Response {
    let status = if stored.already { StatusCode::OK } else { StatusCode::CREATED };
    (status, Json(stored)).into_response()
}

fn malformed(reason: impl std::fmt::Display) -> Problem {
    Problem::of(StatusCode::UNPROCESSABLE_ENTITY, "bad-bundle", "invalid bundle")
        .detail(reason.to_string())
        .hint("upload with `cairn publish`, using the same Cairn version as the agent")
}

fn to_problem(error: AddBundleError) -> Problem {
    let (status, code) = match &error {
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

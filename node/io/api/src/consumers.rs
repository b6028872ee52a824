//! `/v1/consumers`: lists and deletes consumers, and acknowledges their events.

use std::str::FromStr;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::ConsumeError;
use cairn_core::{ConsumerError, Instance};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::events::{Ack, Acked, Consumers, Deleted};
use cairn_types::problem::Problem;
use cairn_types::query::Path;

use crate::caller::Caller;
use crate::{Api, body, cursor};

/// Lists the consumers whose cursors this agent stores, within the caller's scope.
pub async fn list(State(api): State<Api>, caller: Caller) -> Result<Json<Consumers>, Problem> {
    api.agent.consumers(caller.privilege).await.map(Json).map_err(Problem::stopped)
}

/// Deletes a consumer and ends its session. Responds after the fsync.
///
/// # Errors
/// 403 without the consumer's [`cairn_core::Privilege`], 404 for an unknown name.
pub async fn delete(
    State(api): State<Api>,
    Path(name): Path<String>,
    caller: Caller,
) -> Result<Json<Deleted>, Problem> {
    match api.agent.delete_consumer(&name, caller.privilege).await {
        Ok(()) => Ok(Json(Deleted { deleted: name })),
        Err(ConsumeError::Refused {
            reason: reason @ ConsumerError::UnknownConsumer { .. },
            ..
        }) => Err(Problem::not_found("unknown-consumer", "unknown consumer", reason.to_string())
            .hint("names are per agent; GET /v1/consumers lists them")),
        Err(error) => Err(to_problem(error)),
    }
}

/// Advances the stored cursor, which never moves backward. Responds after the fsync.
///
/// # Errors
/// 400 for an invalid cursor, 403 without the consumer's [`cairn_core::Privilege`].
pub async fn ack(
    State(api): State<Api>,
    Path(name): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let request: Ack = from_json(&bytes)?;
    let vector = cursor::decode(&request.cursor)?;
    let number = instance(&headers)?.map(|instance| instance.number);
    api.agent.ack(&name, vector, number, caller.privilege).await.map_err(to_problem)?;
    Ok(Json(Acked { consumer: name, cursor: request.cursor }).into_response())
}

/// Parses the fencing headers. Fails with 400 for an invalid value.
pub fn instance(headers: &HeaderMap) -> Result<Option<Instance>, Problem> {
    let number = header(headers, "Cairn-Instance", "an unsigned 64-bit integer")?;
    let resumes = header(headers, "Cairn-Resume", "true or false")?.unwrap_or(false);
    if resumes && number.is_none() {
        return Err(bad_instance("Cairn-Resume requires Cairn-Instance".to_owned()));
    }
    Ok(number.map(|number| Instance { number, resumes }))
}

fn header<T: FromStr>(
    headers: &HeaderMap,
    name: &str,
    expected: &str,
) -> Result<Option<T>, Problem> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let parsed = value.to_str().ok().and_then(|text| text.parse().ok());
    parsed
        .map(Some)
        .ok_or_else(|| bad_instance(format!("{name} is {value:?}, expected {expected}")))
}

fn bad_instance(detail: String) -> Problem {
    Problem::bad("bad-instance", "invalid consumer instance", detail)
}

pub fn to_problem(error: ConsumeError) -> Problem {
    let (status, code) = match &error {
        ConsumeError::Refused { reason, .. } => match reason {
            ConsumerError::NotSynchronized
            | ConsumerError::CursorHeld
            | ConsumerError::TooManySessions { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
            ConsumerError::CursorFromLaterEpoch { .. } => {
                (StatusCode::CONFLICT, "cursor-from-later-epoch")
            }
            ConsumerError::Forbidden { .. } => (StatusCode::FORBIDDEN, "consumer-forbidden"),
            ConsumerError::Fenced { .. } => (StatusCode::CONFLICT, "consumer-replaced"),
            _ => (StatusCode::BAD_REQUEST, "consumer-refused"),
        },
        ConsumeError::DiskFull { .. } => (StatusCode::INSUFFICIENT_STORAGE, "disk-full"),
        ConsumeError::Stopped(_) => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
    };
    let mut problem = Problem::of(status, code, "consumer request failed");
    problem.hint = error.hint().map(str::to_owned);
    problem.detail(error.to_string())
}

//! `/v1/events/aside`: dead-lettered events, accepted during a partition that outlasted the retention.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::DeadLetterError;
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::dead_letter::{
    DeadLetter, DeadLetters, Decision, ResolveRequest, ResolveResponse,
};
use cairn_types::problem::Problem;

use crate::events::{EVENTS_COUNT_MAX, render_payload};
use crate::{Api, body};

/// `GET`: lists the dead-lettered events. Responds with 500 if the store cannot be read.
pub async fn list(State(api): State<Api>) -> Result<Response, Problem> {
    let dead_letters = api.agent.dead_letters().await.map_err(|error| to_problem(&error))?;
    let count = dead_letters.len();
    let events = dead_letters.into_iter().take(EVENTS_COUNT_MAX).map(|(dot, event)| {
        let (payload, payload_base64url) = render_payload(&event.payload);
        let (id, topic, time_ms) = (dot.to_string(), event.topic, event.time_ms);
        DeadLetter { id, topic, payload, payload_base64url, time_ms }
    });
    Ok(Json(DeadLetters { count, events: events.collect() }).into_response())
}

/// `POST`: republishes or discards all dead-lettered events.
///
/// # Errors
/// 503 if publishing fails, 500 if the store fails. Unprocessed events stay dead-lettered.
pub async fn resolve(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let ResolveRequest { action } = from_json(&bytes)?;
    let result = match action {
        Decision::Publish => api.agent.republish_dead_letters().await,
        Decision::Drop => api.agent.drop_dead_letters().await,
    };
    let count = result.map_err(|error| to_problem(&error))?;
    Ok(Json(ResolveResponse { count }).into_response())
}

fn to_problem(error: &DeadLetterError) -> Problem {
    let status = match error {
        DeadLetterError::Publish(_) => StatusCode::SERVICE_UNAVAILABLE,
        DeadLetterError::Store(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Problem::of(status, "still-aside", "the events remain dead-lettered").detail(error.to_string())
}

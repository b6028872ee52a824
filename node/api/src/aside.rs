//! `/v1/events/aside`: dead-lettered events, which this agent accepted while partitioned for longer than
//! the retention.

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

use crate::events::{EVENTS_COUNT_MAX, shown_payload};
use crate::{Api, body};

/// `GET`: what is set aside.
///
/// # Errors
/// 500 when it cannot be read.
pub async fn list(State(api): State<Api>) -> Result<Response, Problem> {
    let aside = api.agent.dead_letters().await.map_err(|error| failed(&error))?;
    let count = aside.len();
    let events = aside.into_iter().take(EVENTS_COUNT_MAX).map(|(dot, event)| {
        let (payload, payload_base64url) = shown_payload(&event.payload);
        let (id, topic, time_ms) = (dot.to_string(), event.topic, event.time_ms);
        DeadLetter { id, topic, payload, payload_base64url, time_ms }
    });
    Ok(Json(DeadLetters { count, events: events.collect() }).into_response())
}

/// `POST`: publishes all of them again, or forgets them.
///
/// # Errors
/// As a publish; what is still aside stays there.
pub async fn decide(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let ResolveRequest { action } = from_json(&bytes)?;
    let done = match action {
        Decision::Publish => api.agent.republish_dead_letters().await,
        Decision::Drop => api.agent.drop_dead_letters().await,
    };
    let count = done.map_err(|error| failed(&error))?;
    Ok(Json(ResolveResponse { count }).into_response())
}

fn failed(error: &DeadLetterError) -> Problem {
    let status = match error {
        DeadLetterError::Publish(_) => StatusCode::SERVICE_UNAVAILABLE,
        DeadLetterError::Store(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Problem::of(status, "still-aside", "the events remain dead-lettered").detail(error.to_string())
}

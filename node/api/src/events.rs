//! `/v1/events`: publish a cluster event, consume events by long poll or as a stream.

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use cairn_agent::agent::{ConsumeRequest, Consumer, Delivery, PublishError, PublishEvent};
use cairn_core::Gap;
use cairn_gossip::EventKey;
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::events::{Accepted, Delivered, Key, Polled, Publish, parse_level, show_level};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use futures::Stream;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{Api, body, consumers, cursor, wait};

/// Most events in one long poll's answer; the rest comes with the next.
pub const EVENTS_COUNT_MAX: usize = 256;
/// Silence on a stream before a comment keeps it alive. Below the idle limits of common proxies.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// How long a publish waits for its level when the client names no time.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest that a publish waits.
const PUBLISH_TIMEOUT_MAX: Duration = Duration::from_secs(60);

const IDEMPOTENCY_KEY: &str = "idempotency-key";
const LAST_EVENT_ID: &str = "last-event-id";
/// The id of a stream's last message when another session took the name. A browser that reconnects by
/// itself shows it, and is told to stop: the two would end each other for ever.
const REPLACED: &str = "replaced";

/// `POST`: returns once the event is as durable as was asked; 201 the first time, 200 for a retry
/// with the same `Idempotency-Key`.
///
/// # Errors
/// 504 with outcome unknown when the level is not reached in time.
pub async fn publish(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let request: Publish = from_json(&bytes)?;
    let level = parse_level(request.level.as_deref().unwrap_or("local")).map_err(|reason| {
        Problem::bad("bad-level", "unknown durability level", reason).field("level")
    })?;
    let timeout =
        request.timeout_ms.map_or(PUBLISH_TIMEOUT, Duration::from_millis).min(PUBLISH_TIMEOUT_MAX);
    let idempotency = match headers.get(IDEMPOTENCY_KEY) {
        None => None,
        Some(value) => Some(value.to_str().map(str::to_owned).map_err(|_| {
            Problem::bad("bad-key", "invalid idempotency key", "use printable ASCII")
        })?),
    };
    let context = request.cursor.as_deref().map(cursor::decode).transpose()?;
    let payload =
        request.payload.map_or_else(Bytes::new, |raw| Bytes::copy_from_slice(raw.get().as_bytes()));
    let (topic, event_key) = (request.topic.clone(), request.key.clone());
    let published = api
        .agent
        .publish_event(PublishEvent {
            topic: request.topic,
            payload: payload.clone(),
            key: request.key.map(|key| EventKey { scope: key.scope, n: key.n }),
            idempotency,
            context,
            level,
            timeout,
        })
        .await
        .map_err(refused)?;
    if published.repeated {
        // What is not kept any more cannot be compared, and is old enough to be a retry no more.
        let first = api.agent.event(published.dot).await.map_err(Problem::stopped)?;
        let same = |first: &cairn_gossip::Event| {
            let key = first.key.as_ref().map(|key| (&key.scope, key.n));
            first.topic == topic
                && key == event_key.as_ref().map(|key| (&key.scope, key.n))
                && is_same(&first.payload, &payload)
        };
        if let Some(first) = first.filter(|first| !same(first)) {
            return Err(reused(&published.dot.to_string(), &first.topic));
        }
    }
    let status = if published.repeated { StatusCode::OK } else { StatusCode::CREATED };
    let accepted = Accepted {
        id: published.dot.to_string(),
        level: show_level(published.level),
        repeated: published.repeated,
    };
    Ok((status, Json(accepted)).into_response())
}

/// Whether two payloads say the same: a client may write the fields of a retry in another order.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    let read = |bytes: &[u8]| serde_json::from_slice::<serde_json::Value>(bytes).ok();
    one == other || read(one).is_some_and(|one| Some(one) == read(other))
}

fn reused(first: &str, topic: &str) -> Problem {
    let title = "the idempotency key belongs to another event";
    Problem::of(StatusCode::UNPROCESSABLE_ENTITY, "key-reused", title)
        .detail(format!(
            "the key was used for event {first} on `{topic}`; this event was not published"
        ))
        .hint("use a unique key for each event, and reuse it only for retries of that event")
}

fn refused(error: PublishError) -> Problem {
    let (status, code) = match &error {
        PublishError::Limit { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "too-large"),
        PublishError::Refused { .. } => (StatusCode::BAD_REQUEST, "event-refused"),
        PublishError::DiskFull { .. } => (StatusCode::INSUFFICIENT_STORAGE, "disk-full"),
        PublishError::LogFull { .. } => (StatusCode::TOO_MANY_REQUESTS, "log-full"),
        PublishError::Timeout { .. } | PublishError::Unconfirmed { .. } => {
            (StatusCode::GATEWAY_TIMEOUT, "outcome-unknown")
        }
        PublishError::Stopped(_) => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
    };
    let mut problem = Problem::of(status, code, "the event was not confirmed");
    problem.hint = error.hint().map(str::to_owned);
    problem.detail(error.to_string())
}

/// Query of a consume.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    consumer: Option<String>,
    cursor: Option<String>,
    topics: Option<String>,
    wait: Option<String>,
}

fn delivered(delivery: Delivery) -> Delivered {
    let (payload, payload_base64url) = shown_payload(&delivery.event.payload);
    Delivered {
        id: delivery.dot.to_string(),
        topic: delivery.event.topic,
        payload_base64url,
        payload,
        key: delivery.event.key.map(|key| Key { scope: key.scope, n: key.n }),
        time_ms: delivery.event.time_ms,
        cursor: cursor::encode(&delivery.cursor),
    }
}

/// A payload for JSON: as it was written when it is JSON, anything else as base64url.
pub(super) fn shown_payload(payload: &[u8]) -> (Option<Box<RawValue>>, Option<String>) {
    let text = std::str::from_utf8(payload).ok();
    let json = text.and_then(|text| serde_json::from_str::<Box<RawValue>>(text).ok());
    let is_opaque = json.is_none() && !payload.is_empty();
    (json, is_opaque.then(|| URL_SAFE_NO_PAD.encode(payload)))
}

/// `GET`: a long poll, or a stream when the client accepts `text/event-stream`.
///
/// The stored cursor moves on ack only. A cursor in the request wins over the stored one, and
/// `Last-Event-ID` (a stream that reconnects) over both.
///
/// # Errors
/// 409 when another session of the same name takes over.
pub async fn consume(
    State(api): State<Api>,
    Query(which): Query<Which>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let name = which.consumer.ok_or_else(|| {
        Problem::bad(
            "consumer-missing",
            "a consumer name is required",
            "the request has no ?consumer= parameter",
        )
        .hint("add ?consumer=NAME; the cursor is stored under that name")
        .field("consumer")
    })?;
    let hold = wait::parse(which.wait.as_deref())?;
    // One that is no text is refused like any other that is not ours: to leave it out would go on
    // from elsewhere.
    let resumed = headers.get(LAST_EVENT_ID).map(|value| value.to_str().unwrap_or("?"));
    if resumed == Some(REPLACED) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let presented = resumed.filter(|text| !text.is_empty()).or(which.cursor.as_deref());
    let cursor = presented.filter(|text| !text.is_empty()).map(cursor::decode).transpose()?;
    let topics = which.topics.unwrap_or_default();
    let topics = topics.split(',').filter(|topic| !topic.is_empty()).map(str::to_owned).collect();
    let consumer = api
        .agent
        .consume(ConsumeRequest { name, cursor, topics })
        .await
        .map_err(consumers::refused)?;
    let streams = headers
        .get(ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("text/event-stream"));
    if streams {
        let stream = Sse::new(stream(api, consumer));
        return Ok(stream.keep_alive(KeepAlive::new().interval(HEARTBEAT)).into_response());
    }
    poll(&api, consumer, hold).await
}

async fn poll(api: &Api, mut consumer: Consumer, hold: Duration) -> Result<Response, Problem> {
    let mut events = Vec::new();
    let mut covered = cursor::encode(consumer.start());
    let first = tokio::select! {
        delivery = tokio::time::timeout(hold, consumer.recv()) => delivery,
        () = api.stopped() => return Err(Problem::stopped("the server is shutting down")),
    };
    // Without an event in time the answer is empty, not an error.
    if let Ok(first) = first {
        if first.is_none() && consumer.is_replaced() {
            return Err(replaced(consumer.name()));
        }
        let mut next = first;
        while let Some(delivery) = next {
            let delivered = delivered(delivery);
            covered.clone_from(&delivered.cursor);
            events.push(delivered);
            next = match events.len() < EVENTS_COUNT_MAX {
                true => consumer.try_recv(),
                false => None,
            };
        }
    }
    Ok(Json(Polled { events, cursor: covered, gap: consumer.gap() }).into_response())
}

fn replaced(name: &str) -> Problem {
    Problem::of(StatusCode::CONFLICT, "consumer-replaced", "another session took over")
        .detail(format!("consumer `{name}` was opened again while this request waited"))
        .hint("give each instance its own consumer name")
}

/// The first message of a stream.
#[derive(Serialize)]
struct Opened<'a> {
    cursor: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<Gap>,
}

enum Turn {
    Open,
    Events,
    End,
}

fn stream(api: Api, consumer: Consumer) -> impl Stream<Item = Result<Message, Infallible>> {
    futures::stream::unfold((api, consumer, Turn::Open), |(api, mut consumer, turn)| async move {
        match turn {
            Turn::Open => {
                let at = cursor::encode(consumer.start());
                let opened = Opened { cursor: &at, gap: consumer.gap() };
                let data = serde_json::to_string(&opened).unwrap_or_default();
                let message = Message::default().event("open").id(at).data(data);
                Some((Ok(message), (api, consumer, Turn::Events)))
            }
            Turn::Events => {
                let delivery = tokio::select! {
                    delivery = consumer.recv() => delivery,
                    () = api.stopped() => None,
                };
                let Some(delivery) = delivery else {
                    let end = Message::default().event("end").data("{}");
                    let message = if consumer.is_replaced() { end.id(REPLACED) } else { end };
                    return Some((Ok(message), (api, consumer, Turn::End)));
                };
                let delivered = delivered(delivery);
                let data = serde_json::to_string(&delivered).unwrap_or_default();
                let message = Message::default().id(delivered.cursor).data(data);
                Some((Ok(message), (api, consumer, Turn::Events)))
            }
            Turn::End => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_may_write_its_payload_in_another_way() {
        assert!(is_same(b"", b"") && is_same(b"\xff", b"\xff"));
        assert!(is_same(br#"{"a":1,"b":[2]}"#, br#"{ "b": [2], "a": 1 }"#));
        for other in [&br#"{"a":2,"b":[2]}"#[..], b"", b"\xff"] {
            assert!(!is_same(br#"{"a":1,"b":[2]}"#, other));
        }
    }
}

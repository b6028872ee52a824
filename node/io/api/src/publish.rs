//! `POST /v1/events` and `/v1/events/batch`: publishes events.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use cairn_agent::agent::{IDEMPOTENCY_BYTES_MAX, PublishError, PublishEvent, Published};
use cairn_gossip::channel_names::ALL_CHANNELS;
use cairn_gossip::{ChannelNames, Cursor, Event, EventKey, Level};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::events::{
    Accepted, AcceptedBatch, BatchEvent, Publish, PublishBatch, parse_level, show_level,
};
use cairn_types::problem::Problem;
use serde::Serialize;

use crate::caller::Caller;
use crate::{Api, body, cursor};

/// Default timeout for reaching the requested durability level.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
const PUBLISH_TIMEOUT_MAX: Duration = Duration::from_secs(60);
const IDEMPOTENCY_KEY: &str = "idempotency-key";
const IDEMPOTENCY_SCOPE: &str = "idempotency-scope";
/// Maximum size of a batch's idempotency key, which leaves space for the appended event index and count.
const BATCH_KEY_BYTES_MAX: usize = IDEMPOTENCY_BYTES_MAX - 8;

/// The options that the events of one request share.
struct Settings {
    level: Level,
    timeout: Duration,
    context: Option<Cursor>,
    idempotency: Option<String>,
    has_fleet_key: bool,
}

impl Settings {
    fn parse(
        headers: &HeaderMap,
        level: Option<&str>,
        timeout_ms: Option<u64>,
        cursor: Option<&str>,
    ) -> Result<Settings, Problem> {
        let level = parse_level(level.unwrap_or("local")).map_err(|reason| {
            Problem::bad("bad-level", "unknown durability level", reason).field("level")
        })?;
        let idempotency =
            headers.get(IDEMPOTENCY_KEY).map(|value| value.to_str().map(str::to_owned)).transpose();
        let idempotency = idempotency.map_err(|_| {
            Problem::bad("bad-key", "invalid idempotency key", "use printable ASCII")
        })?;
        let has_fleet_key = match headers.get(IDEMPOTENCY_SCOPE) {
            Some(scope) if scope != "fleet" && scope != "agent" => {
                let detail = format!("Idempotency-Scope is {scope:?}; use agent or fleet");
                return Err(Problem::bad("bad-key", "invalid idempotency scope", detail));
            }
            scope => scope.is_some_and(|scope| scope == "fleet"),
        };
        let timeout =
            timeout_ms.map_or(PUBLISH_TIMEOUT, Duration::from_millis).min(PUBLISH_TIMEOUT_MAX);
        Ok(Settings {
            level,
            timeout,
            context: cursor.map(cursor::decode).transpose()?,
            idempotency,
            has_fleet_key,
        })
    }

    fn event(
        &self,
        BatchEvent { topic, channel, payload, key }: BatchEvent,
        idempotency: Option<String>,
    ) -> PublishEvent {
        let is_for_all = channel.as_deref() == Some(ALL_CHANNELS);
        PublishEvent {
            topic,
            channel: channel.filter(|_| !is_for_all),
            names: is_for_all.then_some(ChannelNames::ALL),
            payload: payload
                .map_or_else(Bytes::new, |raw| String::from(Box::<str>::from(raw)).into()),
            key: key.map(|key| EventKey { scope: key.scope, n: key.n }),
            idempotency,
            has_fleet_key: self.has_fleet_key,
            may_repeat: false,
            context: self.context.clone(),
            level: self.level,
            timeout: self.timeout,
        }
    }
}

/// Publishes one event, and waits for the requested durability level. Responds with 201, or with 200 for a
/// retry with the same `Idempotency-Key`.
///
/// # Errors
/// 403 outside the caller's scope, 503 if the event was not stored and may be retried, 504 if the outcome is unknown.
pub async fn single(
    State(api): State<Api>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let Publish { topic, channel, payload, key, level, timeout_ms, cursor } =
        from_json(&body::read(&headers, body, BODY_BYTES_MAX).await?)?;
    caller.check_event(channel.as_deref()).map_err(|problem| problem.field("channel"))?;
    let settings = Settings::parse(&headers, level.as_deref(), timeout_ms, cursor.as_deref())?;
    if let Some(channel) = &channel {
        api.check_event_channel(channel).await.map_err(|problem| problem.field("channel"))?;
    }
    let event =
        settings.event(BatchEvent { topic, channel, payload, key }, settings.idempotency.clone());
    let published = api.agent.publish_event(event.clone()).await.map_err(to_problem)?;
    check_retry(&api, &event, &published).await?;
    let Published { id, level, is_retry, .. } = published;
    Ok(accepted(
        &Accepted { id: id.to_string(), level: show_level(level), repeated: is_retry },
        is_retry,
    ))
}

/// Publishes several events in order, with one write. An invalid event rejects the whole batch.
///
/// # Errors
/// As [`single`]. After a 504 some events may be stored, and a retry with the same key stores the rest.
pub async fn batch(
    State(api): State<Api>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let PublishBatch { events, level, timeout_ms, cursor } =
        from_json(&body::read(&headers, body, BODY_BYTES_MAX).await?)?;
    let settings = Settings::parse(&headers, level.as_deref(), timeout_ms, cursor.as_deref())?;
    if let Some(long) = settings.idempotency.as_ref().filter(|key| key.len() > BATCH_KEY_BYTES_MAX)
    {
        return Err(Problem::too_large(
            "the idempotency key",
            Some(long.len() as u64),
            BATCH_KEY_BYTES_MAX as u64,
        ));
    }
    let events = events.items("events")?;
    let count = events.len();
    let mut all = Vec::with_capacity(count);
    for (index, event) in events.into_iter().enumerate() {
        let allowed = caller.check_event(event.channel.as_deref());
        allowed.map_err(|problem| problem.field(format!("events[{index}].channel")))?;
        // Headers cannot contain NUL, so this key cannot collide with a single event's. Without the count, a
        // longer batch under a used key would be rejected for its first events and still publish the others.
        let event = settings.event(
            event,
            settings.idempotency.as_ref().map(|key| format!("{key}\0{index}/{count}")),
        );
        event.check().map_err(|error| to_problem(error).field(format!("events[{index}]")))?;
        let is_checked =
            all.last().is_some_and(|last: &PublishEvent| last.channel == event.channel);
        if let Some(channel) = event.channel.as_ref().filter(|_| !is_checked) {
            let checked = api.check_event_channel(channel).await;
            checked.map_err(|problem| problem.field(format!("events[{index}].channel")))?;
        }
        all.push(event);
    }
    let retried = if settings.idempotency.is_some() { all.clone() } else { Vec::new() };
    let published = api.agent.publish_events(all).await.map_err(to_problem)?;
    for (index, (event, published)) in retried.iter().zip(&published).enumerate() {
        check_retry(&api, event, published)
            .await
            .map_err(|problem| problem.field(format!("events[{index}]")))?;
    }
    let repeated = !published.is_empty() && published.iter().all(|one| one.is_retry);
    let ids = published.iter().map(|one| one.id.to_string()).collect();
    Ok(accepted(&AcceptedBatch { ids, level: show_level(settings.level), repeated }, repeated))
}

fn accepted(value: &impl Serialize, is_repeated: bool) -> Response {
    let mut response = body::json_response(value);
    *response.status_mut() = if is_repeated { StatusCode::OK } else { StatusCode::CREATED };
    response
}

/// Rejects a retry that differs from the original event, if this agent still stores the original.
async fn check_retry(
    api: &Api,
    retry: &PublishEvent,
    published: &Published,
) -> Result<(), Problem> {
    if !published.is_retry {
        return Ok(());
    }
    // The channel names may differ: the agent may have been upgraded or reconfigured since.
    let differs = |first: &Event| {
        (&first.topic, &first.routing.channel, first.own_key())
            != (&retry.topic, &retry.channel, retry.key.as_ref())
            || !same_payload(&first.payload, &retry.payload)
    };
    let first = api.agent.event(published.dot).await.map_err(Problem::stopped)?;
    first
        .filter(differs)
        .map_or(Ok(()), |first| Err(key_reused(&published.id.to_string(), &first.topic)))
}

/// Returns whether two payloads are equal as bytes or as JSON. A client may reorder fields in a retry.
fn same_payload(left: &[u8], right: &[u8]) -> bool {
    let read = |bytes: &[u8]| serde_json::from_slice::<serde_json::Value>(bytes).ok();
    left == right || read(left).is_some_and(|left| Some(left) == read(right))
}

fn key_reused(first: &str, topic: &str) -> Problem {
    let title = "the idempotency key belongs to another event";
    Problem::of(StatusCode::UNPROCESSABLE_ENTITY, "key-reused", title)
        .detail(format!(
            "the key was used for event {first} on `{topic}`; this event was not published"
        ))
        .hint("use a unique key for each event, and reuse it only for retries of that event")
}

fn to_problem(error: PublishError) -> Problem {
    let (status, code) = match &error {
        PublishError::Limit { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "too-large"),
        PublishError::Refused { .. } => (StatusCode::BAD_REQUEST, "event-refused"),
        PublishError::Unavailable { .. } => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_compare_as_json() {
        assert!(same_payload(b"", b"") && same_payload(b"\xff", b"\xff"));
        assert!(same_payload(br#"{"a":1,"b":[2]}"#, br#"{ "b": [2], "a": 1 }"#));
        for other in [&br#"{"a":2,"b":[2]}"#[..], b"", b"\xff"] {
            assert!(!same_payload(br#"{"a":1,"b":[2]}"#, other));
        }
    }
}

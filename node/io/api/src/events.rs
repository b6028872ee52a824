//! `GET /v1/events`: consumes events by long poll or as a stream.

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;

use axum::extract::State;
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use cairn_agent::agent::{Consumer, Delivery};
use cairn_core::{Gap, Subscription};

use cairn_types::events::{Delivered, Key, Polled};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use futures::Stream;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::caller::Caller;
use crate::{Api, consumers, cursor, wait};

/// Maximum number of events in one long-poll response.
pub const EVENTS_COUNT_MAX: usize = 256;
/// Interval between keepalive comments on an idle stream. It is below the idle timeouts of common proxies.
const HEARTBEAT: Duration = Duration::from_secs(10);

const LAST_EVENT_ID: &str = "last-event-id";
/// The id of a stream's last message after another session took over the consumer name. A browser sends it
/// when it reconnects automatically, and gets a 204 that stops it. Otherwise the two sessions would evict
/// each other forever.
const REPLACED: &str = "replaced";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsumeQuery {
    consumer: Option<String>,
    cursor: Option<String>,
    topics: Option<String>,
    channel: Option<String>,
    wait: Option<String>,
    max_age: Option<String>,
}

fn parse_age(text: &str) -> Result<Duration, Problem> {
    let reason = match cairn_types::duration::parse(text) {
        Ok(Duration::ZERO) => format!("`{text}` would skip every event; omit max_age for no limit"),
        Ok(age) => return Ok(age),
        Err(reason) => reason,
    };
    Err(Problem::bad("bad-max-age", "invalid maximum age", reason).field("max_age"))
}

fn render_delivery(delivery: Delivery) -> Delivered {
    let (payload, payload_base64url) = render_payload(&delivery.event.payload);
    Delivered {
        id: delivery.event.id(delivery.dot).to_string(),
        key: delivery.event.own_key().map(|key| Key { scope: key.scope.clone(), n: key.n }),
        topic: delivery.event.topic,
        channel: delivery.event.routing.channel,
        payload_base64url,
        payload,
        time_ms: delivery.event.time_ms,
        cursor: cursor::encode(&delivery.cursor),
    }
}

/// Returns a payload verbatim if it is JSON, and as base64url otherwise.
pub(super) fn render_payload(payload: &[u8]) -> (Option<Box<RawValue>>, Option<String>) {
    let text = std::str::from_utf8(payload).ok();
    let json = text.and_then(|text| serde_json::from_str::<Box<RawValue>>(text).ok());
    let is_opaque = json.is_none() && !payload.is_empty();
    (json, is_opaque.then(|| URL_SAFE_NO_PAD.encode(payload)))
}

/// `GET`: a long poll, or a stream when the client accepts `text/event-stream`.
///
/// Only an ack moves the stored cursor. A cursor in the query overrides it, and the `Last-Event-ID` of a
/// reconnecting stream overrides both.
///
/// # Errors
/// 403 for a channel or a consumer that is not the caller's, 409 when another session of the same name takes over.
pub async fn consume(
    State(api): State<Api>,
    Query(query): Query<ConsumeQuery>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let name = query.consumer.ok_or_else(|| {
        Problem::bad(
            "consumer-missing",
            "a consumer name is required",
            "the request has no ?consumer= parameter",
        )
        .hint("add ?consumer=NAME; the cursor is stored under that name")
        .field("consumer")
    })?;
    let max_wait = wait::parse(query.wait.as_deref())?;
    let age_max = query.max_age.as_deref().map(parse_age).transpose()?;
    let instance = consumers::instance(&headers)?;
    // A non-ASCII id is rejected like any invalid cursor. Ignoring it would resume from the wrong position.
    let resumed = headers.get(LAST_EVENT_ID).map(|value| value.to_str().unwrap_or("?"));
    if resumed == Some(REPLACED) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let presented = resumed.filter(|text| !text.is_empty()).or(query.cursor.as_deref());
    let cursor = presented.filter(|text| !text.is_empty()).map(cursor::decode).transpose()?;
    let [topics, channels] = [query.topics, query.channel].map(|list| -> Vec<String> {
        list.unwrap_or_default()
            .split(',')
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect()
    });
    channels.iter().try_for_each(|channel| caller.check(channel))?;
    let channels = if channels.is_empty() { caller.served(&api)? } else { channels };
    if cursor.is_none() {
        api.agent.note_consumer(&name);
    }
    api.agent.started().await.map_err(Problem::stopped)?;
    for channel in &channels {
        api.check_event_channel(channel).await.map_err(|problem| problem.field("channel"))?;
    }
    let privilege = caller.privilege;
    let consumer = api
        .agent
        .consume(Subscription { name, cursor, topics, channels, age_max, instance, privilege })
        .await
        .map_err(consumers::to_problem)?;
    let is_stream = headers
        .get(ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("text/event-stream"));
    if is_stream {
        let stream = Sse::new(stream(api, consumer));
        // Without this header nginx buffers the stream.
        let unbuffered = [("x-accel-buffering", "no")];
        return Ok(
            (unbuffered, stream.keep_alive(KeepAlive::new().interval(HEARTBEAT))).into_response()
        );
    }
    poll(&api, consumer, max_wait).await
}

async fn poll(api: &Api, mut consumer: Consumer, max_wait: Duration) -> Result<Response, Problem> {
    let mut events = Vec::new();
    let mut last_cursor = cursor::encode(consumer.start());
    let first = tokio::select! {
        delivery = tokio::time::timeout(max_wait, consumer.recv()) => delivery,
        () = api.stopped() => return Err(Problem::stopped("the server is shutting down")),
    };
    // A timeout gives an empty response, not an error.
    if let Ok(first) = first {
        if first.is_none() && consumer.is_replaced() {
            return Err(replaced_error(consumer.name()));
        }
        let mut next = first;
        while let Some(delivery) = next {
            let delivered = render_delivery(delivery);
            last_cursor.clone_from(&delivered.cursor);
            events.push(delivered);
            next = match events.len() < EVENTS_COUNT_MAX {
                true => consumer.try_recv(),
                false => None,
            };
        }
    }
    Ok(Json(Polled {
        events,
        cursor: last_cursor,
        gap: consumer.gap(),
        new_consumer: consumer.is_new(),
    })
    .into_response())
}

fn replaced_error(name: &str) -> Problem {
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
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    new_consumer: bool,
}

enum Phase {
    Open,
    Events,
    End,
}

fn stream(api: Api, consumer: Consumer) -> impl Stream<Item = Result<Message, Infallible>> {
    futures::stream::unfold((api, consumer, Phase::Open), |(api, mut consumer, phase)| async move {
        match phase {
            Phase::Open => {
                let at = cursor::encode(consumer.start());
                let opened =
                    Opened { cursor: &at, gap: consumer.gap(), new_consumer: consumer.is_new() };
                let data = serde_json::to_string(&opened).unwrap_or_default();
                let message = Message::default().event("open").id(at).data(data);
                Some((Ok(message), (api, consumer, Phase::Events)))
            }
            Phase::Events => {
                let delivery = tokio::select! {
                    delivery = consumer.recv() => delivery,
                    () = api.stopped() => None,
                };
                let Some(delivery) = delivery else {
                    let end = Message::default().event("end").data("{}");
                    let message = if consumer.is_replaced() { end.id(REPLACED) } else { end };
                    return Some((Ok(message), (api, consumer, Phase::End)));
                };
                let delivered = render_delivery(delivery);
                let data = serde_json::to_string(&delivered).unwrap_or_default();
                let message = Message::default().id(delivered.cursor).data(data);
                Some((Ok(message), (api, consumer, Phase::Events)))
            }
            Phase::End => None,
        }
    })
}

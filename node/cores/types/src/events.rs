//! `/v1/events` and `/v1/consumers`: publishing, consuming and acknowledging events.

use cairn_core::{ConsumerStatus, Gap};
use cairn_gossip::Level;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::bounded::Bounded;

/// Maximum number of events in a [`PublishBatch`].
pub const BATCH_COUNT_MAX: usize = 256;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Publish {
    /// The topic that consumers filter by.
    pub topic: String,
    /// Only consumers of this channel receive the event; with `*`, all do. The default is the consumers that share a
    /// channel name with the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// Any JSON, kept byte for byte.
    pub payload: Option<Box<RawValue>>,
    /// Deduplicates the event across agents.
    pub key: Option<Key>,
    /// Durability to wait for: see [`parse_level`]. `local` by default.
    pub level: Option<String>,
    /// Timeout for reaching `level`.
    pub timeout_ms: Option<u64>,
    /// The publisher's cursor, if the event depends on what it has read.
    pub cursor: Option<String>,
}

/// Body of `POST /v1/events/batch`. Level, timeout and cursor are those of [`Publish`], for all events.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublishBatch {
    /// The events, in order.
    pub events: Bounded<BatchEvent, BATCH_COUNT_MAX>,
    pub level: Option<String>,
    pub timeout_ms: Option<u64>,
    pub cursor: Option<String>,
}

/// One event of a batch. Its fields are those of [`Publish`].
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BatchEvent {
    pub topic: String,
    pub channel: Option<String>,
    pub payload: Option<Box<RawValue>>,
    pub key: Option<Key>,
}

#[derive(Debug, Serialize)]
pub struct AcceptedBatch {
    /// The id of each event, in order.
    pub ids: Vec<String>,
    /// The durability level that was reached.
    pub level: String,
    /// Whether an earlier attempt had stored all the events.
    pub repeated: bool,
}

/// The response to `GET /v1/consumers`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Consumers {
    /// The names for which this agent stores a cursor, in order.
    pub consumers: Vec<ConsumerStatus>,
    /// Maximum number of consumers.
    pub limit: usize,
}

/// The response to the deletion of a consumer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Deleted {
    /// The consumer's name.
    pub deleted: String,
}

/// A deduplication key: events with equal keys are delivered once, however many agents publish them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Key {
    /// The namespace of `n`.
    pub scope: String,
    /// The occurrence within `scope`.
    pub n: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// Opaque, and the same for every consumer.
    pub id: String,
    /// The durability level that was reached.
    pub level: String,
    /// Whether this was a retry, answered with the first id.
    pub repeated: bool,
}

/// The response to a long poll. A client that passes events on verbatim reads them as raw JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct Polled<E = Delivered> {
    /// The delivered events, oldest first.
    pub events: Vec<E>,
    /// The position after the last event.
    pub cursor: String,
    /// The events that were skipped before these.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
    /// This agent had no cursor under the consumer's name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_consumer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Delivered {
    /// The id that was returned to the publisher.
    pub id: String,
    pub topic: String,
    /// The channel, if the event was published for exactly one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// The payload, if it is JSON.
    pub payload: Option<Box<RawValue>>,
    /// Any other payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64url: Option<String>,
    /// The deduplication key.
    pub key: Option<Key>,
    /// The publication time, by the publisher's clock.
    pub time_ms: u64,
    /// The position after this event.
    pub cursor: String,
}

/// Parses a durability level: `local` or `replicated:R`.
pub fn parse_level(text: &str) -> Result<Level, String> {
    let invalid = || format!("`{text}` is not a level; use local or replicated:2");
    match text.split_once(':') {
        None if text == "local" => Ok(Level::Local),
        Some(("replicated", copies)) => match copies.parse() {
            Ok(count @ 1..) => Ok(Level::Replicated { count }),
            _ => Err(invalid()),
        },
        _ => Err(invalid()),
    }
}

/// The inverse of [`parse_level`].
pub fn show_level(level: Level) -> String {
    match level {
        Level::Local => "local".to_owned(),
        Level::Replicated { count } => format!("replicated:{count}"),
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ack {
    /// Everything up to this position has taken effect.
    pub cursor: String,
}

/// The response to an acknowledgement.
#[derive(Debug, Serialize, Deserialize)]
pub struct Acked {
    pub consumer: String,
    pub cursor: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_round_trip_and_zero_copies_are_refused() {
        for text in ["local", "replicated:2"] {
            assert_eq!(parse_level(text).map(show_level), Ok(text.to_owned()));
        }
        for text in ["", "replicated", "replicated:0", "replicated:-1", "quorum"] {
            assert!(parse_level(text).is_err(), "{text}");
        }
    }
}

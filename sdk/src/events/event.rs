//! An event to publish, and its result.

use serde::Serialize;
use serde_json::value::RawValue;

use super::error::{Error, Problem, check_length};
use super::message::Key;

/// The agent's limit for topics, key scopes and consumer names.
pub(super) const NAME_BYTES_MAX: usize = 128;
pub(super) const CHANNEL_BYTES_MAX: usize = 512;
pub(super) const CURSOR_BYTES_MAX: usize = 512 << 10;
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// An event to publish.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Event<'a> {
    topic: &'a str,
    payload: &'a str,
    key: Option<(&'a str, u64)>,
    pub(super) channel: Option<&'a str>,
    pub(super) after: Option<&'a str>,
}

impl<'a> Event<'a> {
    /// `topic` has up to 128 bytes. `payload` is JSON text of up to 16 KiB, or empty for `null`.
    pub fn new(topic: &'a str, payload: &'a str) -> Event<'a> {
        let payload = if payload.is_empty() { "null" } else { payload };
        Event { topic, payload, key: None, channel: None, after: None }
    }

    /// Delivers the event only to consumers of the channel `RULESET/NAME`, or to all with `*`. By
    /// default it reaches those that share a channel name with the agent.
    pub fn channel(self, channel: &'a str) -> Event<'a> {
        Event { channel: Some(channel), ..self }
    }

    /// Deduplicates the event across games and agents: consumers receive one event per key.
    pub fn key(self, scope: &'a str, n: u64) -> Event<'a> {
        Event { key: Some((scope, n)), ..self }
    }

    /// Orders the event after all events that a consumer's cursor has seen.
    pub fn after(self, cursor: &'a str) -> Event<'a> {
        Event { after: Some(cursor), ..self }
    }

    /// Validates and encodes the event. At the agent, one invalid event would fail its whole batch.
    pub(super) fn encode(&self) -> Result<Box<RawValue>, Error> {
        #[derive(Serialize)]
        struct Encoded<'a> {
            topic: &'a str,
            payload: &'a RawValue,
            channel: Option<&'a str>,
            key: Option<Key>,
        }
        for (label, text, bytes_max) in [
            ("the topic", Some(self.topic), NAME_BYTES_MAX),
            ("the payload", Some(self.payload), PAYLOAD_BYTES_MAX),
            ("the key scope", self.key.map(|(scope, _)| scope), NAME_BYTES_MAX),
            ("the channel", self.channel, CHANNEL_BYTES_MAX),
            ("the cursor", self.after, CURSOR_BYTES_MAX),
        ] {
            text.map_or(Ok(()), |text| check_length(label, text, bytes_max))?;
        }
        let invalid = |error| Error::Invalid(format!("the payload is not JSON: {error}"));
        let encoded = Encoded {
            topic: self.topic,
            payload: serde_json::from_str(self.payload).map_err(invalid)?,
            channel: self.channel,
            key: self.key.map(|(scope, n)| Key { scope: scope.to_owned(), n }),
        };
        serde_json::value::to_raw_value(&encoded).map_err(invalid)
    }
}

/// The final result of one publish.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The number that [`Publisher::publish`](super::Publisher::publish) returned.
    pub ticket: u64,
    /// The result.
    pub outcome: Outcome,
}

/// Whether an event was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The event is durable, under this id.
    Stored(String),
    /// The event was not stored. Publishing it again is safe.
    Failed(Problem),
    /// The event may have been stored. Publishing it again is safe only if it has a [key](Event::key).
    Unknown(Problem),
}

//! The plain data types of events.

use std::ffi::c_char;

use cairn_sdk::events::{Health, Kind, Message, Outcome, Receipt};

use crate::abi::cairn_text;

/// An event to publish. Zero it, then set `topic` and any other fields.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_event {
    /// Up to 128 bytes.
    pub topic: *const c_char,
    /// JSON text of up to 16 KiB.
    pub payload: *const c_char,
    /// Delivers the event only to consumers of the channel `RULESET/NAME`, or to all with `*`. By
    /// default it reaches those that share a channel name with the agent.
    pub channel: *const c_char,
    /// With `key_n`, deduplicates the event across games and agents. Up to 128 bytes.
    pub key_scope: *const c_char,
    /// The key's number.
    pub key_n: u64,
    /// Orders the event after all events that this cursor has seen.
    pub after: *const c_char,
}

/// Whether an event was stored.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cairn_receipt_kind {
    /// No receipt is waiting.
    CAIRN_RECEIPT_NONE = 0,
    /// The event is durable.
    CAIRN_RECEIPT_STORED = 1,
    /// The event was not stored. Publishing it again is safe.
    CAIRN_RECEIPT_FAILED = 2,
    /// The event may have been stored. Publishing it again is safe only if it has a key.
    CAIRN_RECEIPT_UNKNOWN = 3,
}

/// The final result of one publish.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_receipt {
    /// The result.
    pub kind: cairn_receipt_kind,
    /// The number from `cairn_publish`.
    pub ticket: u64,
    /// The id of a stored event.
    pub id: cairn_text,
    /// The problem code of an unconfirmed event, such as `unreachable`.
    pub code: cairn_text,
    /// A description of the problem.
    pub detail: cairn_text,
}

impl cairn_receipt {
    pub(super) fn of(receipt: Option<&Receipt>) -> cairn_receipt {
        use cairn_receipt_kind::*;
        let (kind, id, problem) = match receipt.map(|receipt| &receipt.outcome) {
            None => (CAIRN_RECEIPT_NONE, "", None),
            Some(Outcome::Stored(id)) => (CAIRN_RECEIPT_STORED, id.as_str(), None),
            Some(Outcome::Failed(problem)) => (CAIRN_RECEIPT_FAILED, "", Some(problem)),
            Some(Outcome::Unknown(problem)) => (CAIRN_RECEIPT_UNKNOWN, "", Some(problem)),
        };
        cairn_receipt {
            kind,
            ticket: receipt.map_or(0, |receipt| receipt.ticket),
            id: cairn_text::of(id),
            code: text(problem.map(|problem| &problem.code)),
            detail: text(problem.map(|problem| &problem.detail)),
        }
    }
}

/// The content of a message.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cairn_message_kind {
    /// No message is waiting.
    CAIRN_MESSAGE_NONE = 0,
    /// An event.
    CAIRN_MESSAGE_EVENT = 1,
    /// Events were skipped: they expired, exceeded the maximum age, or might be repeats.
    CAIRN_MESSAGE_GAP = 2,
    /// The consumer has connected or reconnected.
    CAIRN_MESSAGE_SUBSCRIBED = 3,
}

/// An event, or a notice about the subscription. Fields of other kinds are zero or empty.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_message {
    /// The content.
    pub kind: cairn_message_kind,
    /// For `CAIRN_MESSAGE_SUBSCRIBED`: the agent had no cursor under this name.
    pub new_consumer: bool,
    /// Counts this consumer's messages from 1, for `cairn_consumer_ack`.
    pub sequence: u64,
    /// The position after this message, valid at any agent.
    pub cursor: cairn_text,
    /// The event's id.
    pub id: cairn_text,
    /// The event's topic.
    pub topic: cairn_text,
    /// The event's channel; empty unless it was published for exactly one.
    pub channel: cairn_text,
    /// The event's payload, as JSON text.
    pub payload: cairn_text,
    /// The scope of the deduplication key; empty without a key.
    pub key_scope: cairn_text,
    /// The number of the deduplication key.
    pub key_n: u64,
    /// Milliseconds since 1970, by the publishing agent's clock.
    pub time_ms: u64,
    /// For `CAIRN_MESSAGE_GAP`: the number of skipped events, or -1 if it is unknown.
    pub missed: i64,
}

impl cairn_message {
    pub(super) fn of(message: Option<&Message>) -> cairn_message {
        use cairn_message_kind::*;
        let content = message.map(|message| &message.kind);
        let (kind, event, missed) = match content {
            None => (CAIRN_MESSAGE_NONE, None, Some(0)),
            Some(Kind::Event(event)) => (CAIRN_MESSAGE_EVENT, Some(event), Some(0)),
            Some(Kind::Gap { missed }) => (CAIRN_MESSAGE_GAP, None, *missed),
            Some(Kind::Subscribed { .. }) => (CAIRN_MESSAGE_SUBSCRIBED, None, Some(0)),
        };
        let key = event.and_then(|event| event.key.as_ref());
        cairn_message {
            kind,
            new_consumer: matches!(content, Some(Kind::Subscribed { new_consumer: true })),
            sequence: message.map_or(0, |message| message.sequence),
            cursor: text(message.map(|message| &message.cursor)),
            id: text(event.map(|event| &event.id)),
            topic: text(event.map(|event| &event.topic)),
            channel: text(event.and_then(|event| event.channel.as_ref())),
            payload: text(event.map(|event| &event.payload)),
            key_scope: text(key.map(|key| &key.scope)),
            key_n: key.map_or(0, |key| key.n),
            time_ms: event.map_or(0, |event| event.time_ms),
            missed: missed.and_then(|count| i64::try_from(count).ok()).unwrap_or(-1),
        }
    }
}

/// The state of a publisher or a consumer, for logs and metrics.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_health {
    /// Events that have no receipt yet, or that the game has taken and not acknowledged.
    pub pending: u64,
    /// The current error as `CODE: DETAIL`, truncated and NUL-terminated; empty while healthy.
    pub problem: [c_char; 256],
}

impl cairn_health {
    pub(super) fn of(health: &Health) -> cairn_health {
        let text = health.problem.as_ref().map(ToString::to_string).unwrap_or_default();
        let mut problem = [0; 256];
        let length = text.floor_char_boundary(problem.len() - 1);
        for (target, byte) in problem.iter_mut().zip(text[..length].bytes()) {
            *target = c_char::from_ne_bytes([byte]);
        }
        cairn_health { pending: health.pending as u64, problem }
    }
}

fn text(text: Option<&String>) -> cairn_text {
    cairn_text::of(text.map_or("", String::as_str))
}

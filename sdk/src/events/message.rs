//! The messages that a consumer receives.

use serde::{Deserialize, Serialize};

/// An event, or a notice about the subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Counts this consumer's messages from 1, for [`Consumer::ack`](super::Consumer::ack).
    pub sequence: u64,
    /// The position after this message, valid at any agent. Save it with the game's state.
    pub cursor: String,
    /// The content.
    pub kind: Kind,
}

/// The content of a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An event.
    Event(Delivery),
    /// Events were skipped: they expired, exceeded the maximum age, or might be repeats.
    Gap {
        /// Their number, which includes expired events of other topics. `None` if it is unknown, and
        /// then it may be zero.
        missed: Option<u64>,
    },
    /// The consumer has connected or reconnected.
    Subscribed {
        /// The agent had no cursor under this name. A consumer without its own cursor receives only new
        /// events.
        new_consumer: bool,
    },
}

/// A delivered event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The id in the publisher's receipt.
    pub id: String,
    /// The topic.
    pub topic: String,
    /// The channel; `None` unless the event was published for exactly one.
    pub channel: Option<String>,
    /// JSON text. A payload that is not JSON arrives as a JSON string in base64url.
    pub payload: String,
    /// The deduplication key.
    pub key: Option<Key>,
    /// Milliseconds since 1970, by the publishing agent's clock.
    pub time_ms: u64,
}

/// Identifies one occurrence, however many games publish it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// The kind of occurrence.
    pub scope: String,
    /// The occurrence's number within the scope.
    pub n: u64,
}

//! Request and response types of the agent's handle.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use cairn_core::Gap;
use cairn_gossip::event::{PAYLOAD_BYTES_MAX, SCOPE_BYTES_MAX, TOPIC_BYTES_MAX};
use cairn_gossip::{Cursor, Dot, Event, EventKey, Level};
use tokio::sync::mpsc;

use super::completion::Completion;
use super::error::{ConsumeError, PublishError};

/// Maximum size of an idempotency key.
pub const IDEMPOTENCY_BYTES_MAX: usize = 256;

/// The state that determines whether clients may scope events to a channel.
#[derive(Debug, Clone)]
pub struct EventChannel {
    pub has_record: bool,
    /// Whether this node has synchronized with the fleet, so that `has_record` is reliable.
    pub is_synchronized: bool,
}

#[derive(Debug, Clone)]
pub struct PublishEvent {
    /// The topic that consumers filter by: 1 to 128 bytes.
    pub topic: String,
    /// Restricts delivery to the consumers of this channel.
    pub channel: Option<String>,
    /// The recipients of an event without a channel. `None` stands for this agent's default.
    pub names: Option<cairn_gossip::ChannelNames>,
    /// Opaque bytes, at most 16 KiB.
    pub payload: Bytes,
    /// Deduplicates across origins: the first copy delivered at a node wins there.
    pub key: Option<EventKey>,
    /// Deduplicates retries at this agent: a retry returns the first id. At most 256 bytes.
    pub idempotency: Option<String>,
    /// See [`cairn_gossip::Publish::has_fleet_key`].
    pub has_fleet_key: bool,
    /// See [`cairn_gossip::Routing::may_repeat`].
    pub may_repeat: bool,
    /// The publisher's cursor, when the event depends on what it has read.
    pub context: Option<Cursor>,
    /// The durability level to reach before the call returns.
    pub level: Level,
    /// Timeout for reaching `level`. After it, the outcome is unknown: retry with the same idempotency key.
    pub timeout: Duration,
}

impl PublishEvent {
    /// Validates the size limits and the topic, independently of the agent's state.
    pub fn check(&self) -> Result<(), PublishError> {
        let scope = self.key.as_ref().map_or(0, |key| key.scope.len());
        for (subject, actual, limit) in [
            (
                "idempotency key bytes",
                self.idempotency.as_ref().map_or(0, String::len),
                IDEMPOTENCY_BYTES_MAX,
            ),
            ("payload", self.payload.len(), PAYLOAD_BYTES_MAX),
            ("topic", self.topic.len(), TOPIC_BYTES_MAX),
            ("key scope", scope, SCOPE_BYTES_MAX),
        ] {
            if actual > limit {
                return Err(PublishError::Limit {
                    subject,
                    actual: actual as u64,
                    limit: limit as u64,
                });
            }
        }
        match self.topic.is_empty() {
            true => Err(cairn_gossip::PublishError::EmptyTopic.into()),
            false => Ok(()),
        }
    }
}

/// An accepted event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The event's stream and sequence number.
    pub dot: Dot,
    /// The id that clients see: see [`Event::id`].
    pub id: Dot,
    /// The durability level reached, which is never weaker than requested.
    pub level: Level,
    /// Whether this was a retry, answered with the id of the first call.
    pub is_retry: bool,
}

/// One event for one consumer.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The event's stream and sequence number, from which [`Event::id`] derives its id.
    pub dot: Dot,
    pub event: Event,
    /// The cursor to acknowledge once this event's effect is committed.
    pub cursor: Cursor,
}

/// An open consumer session. Dropping it ends the session, but keeps the stored cursor.
pub struct Consumer {
    pub(crate) name: String,
    pub(crate) cursor: Cursor,
    pub(crate) gap: Option<Gap>,
    pub(crate) is_new: bool,
    pub(crate) deliveries: mpsc::Receiver<Delivery>,
    pub(crate) session: cairn_core::SessionId,
    /// Set before the session ends because another one took the name.
    pub(crate) is_replaced: Arc<AtomicBool>,
    pub(crate) completions: mpsc::UnboundedSender<Completion>,
}

impl Consumer {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the cursor at which this session started.
    pub fn start(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns the gap of missed events, if the consumer was offline for longer than the retention period.
    pub fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Returns whether this agent had no stored cursor for the consumer.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Receives the next event. Returns `None` once the session was replaced or the agent has stopped.
    ///
    /// Cancel-safe: a dropped call loses nothing.
    pub async fn recv(&mut self) -> Option<Delivery> {
        self.deliveries.recv().await
    }

    /// Returns whether another session took over the name, in which case the client should not reconnect.
    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Relaxed)
    }

    /// Returns the next event, if one is ready.
    pub fn try_recv(&mut self) -> Option<Delivery> {
        self.deliveries.try_recv().ok()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // Sending fails only after the agent has stopped.
        let _ = self.completions.send(Completion::SessionDropped(self.session));
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("name", &self.name).finish_non_exhaustive()
    }
}

pub(crate) type ConsumeReply = Result<Consumer, ConsumeError>;

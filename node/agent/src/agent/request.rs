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

/// Most bytes of an idempotency key.
pub const IDEMPOTENCY_BYTES_MAX: usize = 256;

/// The facts that decide whether clients may name a channel of events.
#[derive(Debug, Clone)]
pub struct EventChannel {
    /// Whether this node has a record of it.
    pub has_record: bool,
    /// Whether this node would have one if the fleet did.
    pub is_synchronized: bool,
    /// The members that would deliver its events to every consumer.
    pub older_agents: Option<String>,
}

/// A cluster event to publish here.
#[derive(Debug, Clone)]
pub struct PublishEvent {
    /// What consumers filter by: 1 to 128 bytes.
    pub topic: String,
    /// Only consumers of this channel receive it; without one, all do.
    pub channel: Option<String>,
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
    /// What must be durable before the call returns.
    pub level: Level,
    /// How long to wait for that. Beyond it the outcome is unknown: retry with the same key.
    pub timeout: Duration,
}

impl PublishEvent {
    /// What is wrong with an event whatever the agent's state is.
    ///
    /// # Errors
    /// The first limit that it exceeds.
    pub fn check(&self) -> Result<(), PublishError> {
        let scope = self.key.as_ref().map_or(0, |key| key.scope.len());
        for (what, actual, limit) in [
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
                    what,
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
    /// Its position in the log.
    pub dot: Dot,
    /// The id that clients see: see [`Event::id`].
    pub id: Dot,
    /// The level that was reached: the one that was asked for, never a weaker one.
    pub level: Level,
    /// Whether this was a retry, answered with the id of the first call.
    pub repeated: bool,
}

/// One event for one consumer.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// Its position in the log. [`Event::id`] makes its id from this.
    pub dot: Dot,
    /// The event.
    pub event: Event,
    /// The cursor once this event's effect is committed.
    pub cursor: Cursor,
}

/// A live consuming session. Dropping it ends the session; the stored cursor stays.
pub struct Consumer {
    pub(crate) name: String,
    pub(crate) cursor: Cursor,
    pub(crate) gap: Option<Gap>,
    pub(crate) is_new: bool,
    pub(crate) deliveries: mpsc::Receiver<Delivery>,
    pub(crate) session: cairn_core::SessionId,
    /// Set before the session ends because another one took the name.
    pub(crate) is_replaced: Arc<AtomicBool>,
    pub(crate) dropped: mpsc::UnboundedSender<Completion>,
}

impl Consumer {
    /// The consumer's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Where this session started.
    pub fn start(&self) -> &Cursor {
        &self.cursor
    }

    /// What it missed before that, because it was away for longer than events are kept.
    pub fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Whether this agent had no cursor under its name.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The next event. `None` when the session ended: replaced by another, or the agent stopped.
    ///
    /// Cancel-safe: a dropped call loses nothing.
    pub async fn recv(&mut self) -> Option<Delivery> {
        self.deliveries.recv().await
    }

    /// Whether the session ended because another one took the name: it does not come back.
    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Relaxed)
    }

    /// The next event, if one is waiting.
    pub fn try_recv(&mut self) -> Option<Delivery> {
        self.deliveries.try_recv().ok()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // The loop is gone when the agent stopped: then there is no session either.
        let _ = self.dropped.send(Completion::SessionDropped(self.session));
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A reply that the loop owes to a consumer.
pub(crate) type ConsumeReply = Result<Consumer, ConsumeError>;

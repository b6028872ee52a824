//! The interface that the controller needs from its node. An *instant* is one occurrence of a timer.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_coordinator::Leadership;
use cairn_gossip::{Dot, EventKey, Replication};
use cairn_timers::ledger::Progress;
use cairn_timers::{Instant, Skipped, View};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

/// See [`Host::known_keys`].
pub type KnownKeys = BTreeMap<EventKey, Option<Dot>>;

/// One event that an instant causes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broadcast {
    /// The name of the rule's outcome.
    pub topic: String,
    pub channel: String,
    /// Canonical: equal instants give equal bytes.
    pub payload: Bytes,
    /// Deduplicates the event if another node fires the same instant.
    pub key: EventKey,
}

/// A failure to publish a timer event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FireError {
    /// Retryable: a queue or the log is full, or the outcome is unknown.
    Transient(String),
    /// Not retryable: the evaluation failed, or the event exceeds a limit.
    Permanent(String),
    Stopped,
}

#[derive(Debug)]
pub struct Snapshot {
    /// Wall-clock time in milliseconds since the Unix epoch; `None` while it disagrees with most peers.
    pub now_ms: Option<i64>,
    /// Every channel of the cluster that has a version, served locally or not.
    pub views: Vec<View>,
    /// See [`cairn_timers::Limits::restored_ms`].
    pub restored_ms: Option<i64>,
}

/// The node that a controller runs on: an agent, or a fake in tests.
pub trait Host: Send + Sync + 'static {
    /// Runs in the leader election.
    fn campaign(&self) -> BoxStream<'static, Leadership>;

    fn report_leadership(&self, leadership: &Leadership);

    /// Yields whenever a channel's live version may have changed. Ends when the agent stops.
    fn changes(&self) -> BoxStream<'static, ()>;

    /// Reads the clock and all channels. Returns `None` once the agent has stopped.
    fn snapshot(&self) -> BoxFuture<'_, Option<Snapshot>>;

    /// Frees the versions that [`Host::snapshot`] caches. Called when this node loses leadership.
    fn clear_cache(&self);

    /// Gossips that all instants up to `until_ms` are handled. Does not wait for replication.
    fn gossip_checkpoint(&self, channel: String, until_ms: i64) -> BoxFuture<'_, ()>;

    /// Returns whether this node has the lowest id of the live controllers, or else of the long-lived agents.
    fn is_fallback_leader(&self) -> BoxFuture<'_, bool>;

    /// Evaluates the events of an instant. Fails if the version is gone or the evaluation fails.
    fn broadcasts<'a>(
        &'a self,
        instant: &'a Instant,
    ) -> BoxFuture<'a, Result<Vec<Broadcast>, String>>;

    /// Returns the keys that are already in use, each with its event id while the event is in the log.
    fn known_keys<'a>(&'a self, keys: &'a [EventKey]) -> BoxFuture<'a, KnownKeys>;

    /// Returns the replication state of the events. Empty once the agent has stopped.
    fn replication(&self, events: Vec<Dot>) -> BoxFuture<'_, BTreeMap<Dot, Replication>>;

    /// Reads a channel's checkpoint from etcd, with a timeout of a few seconds.
    fn load_progress<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<Progress>, String>>;

    /// Writes a channel's checkpoint to etcd, with a timeout of one second.
    fn store_progress<'a>(
        &'a self,
        channel: &'a str,
        progress: Progress,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// Publishes an event, and waits until it is durable locally.
    fn publish(
        &self,
        broadcast: Broadcast,
        may_repeat: bool,
    ) -> BoxFuture<'_, Result<Dot, FireError>>;

    /// Logs and counts an instant that fired `count` events.
    fn record_fired(&self, instant: &Instant, count: usize);

    /// Logs and counts skipped instants.
    fn record_skipped(&self, skipped: &Skipped);

    /// Logs and counts an instant that failed permanently.
    fn record_failed(&self, instant: &Instant, reason: &str);
}

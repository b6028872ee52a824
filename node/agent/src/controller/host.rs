//! The interface that the controller needs from its node.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_control::timers::ledger::Progress;
use cairn_control::timers::{Instant, Skipped, View};
use cairn_coordinator::Leadership;
use cairn_gossip::{Dot, EventKey, Replication};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

/// See [`Host::known`].
pub type KnownKeys = BTreeMap<EventKey, Option<Dot>>;

/// One event that an instant causes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broadcast {
    /// The outcome's name: the event's topic.
    pub topic: String,
    /// The channel whose timer it is.
    pub channel: String,
    /// Canonical: equal instants give equal bytes.
    pub payload: Bytes,
    /// Suppresses what another node publishes of the same instant.
    pub key: EventKey,
}

/// Why an event was not published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotPublished {
    /// It may go later: a queue or the log is full, the outcome is unknown.
    Later(String),
    /// It never will: what the rule set makes of the instant is over a limit.
    Never(String),
    /// The agent is gone.
    Stopped,
}

/// What whoever leads sees when it looks.
#[derive(Debug)]
pub struct Sight {
    /// The wall clock, in milliseconds since the Unix epoch; `None` while most peers say another time.
    pub now_ms: Option<i64>,
    /// Every channel of the cluster that has a version, served here or not.
    pub views: Vec<View>,
}

/// A node, to its controller. One implementation runs on an agent, one in the tests.
pub trait Host: Send + Sync + 'static {
    /// Stand for controller.
    fn campaign(&self) -> BoxStream<'static, Leadership>;

    /// Tell the node who leads.
    fn led_by(&self, leadership: &Leadership);

    /// Ticks when what is live on any channel may have changed. Ends with the agent.
    fn changes(&self) -> BoxStream<'static, ()>;

    /// Look at the clock and at all channels. `None` when the agent is gone.
    fn look(&self) -> BoxFuture<'_, Option<Sight>>;

    /// Let go what [`Host::look`] keeps in memory: this node does not lead any more.
    fn rest(&self);

    /// Tell whoever leads later that every instant of a channel up to this one was handled. Never waits
    /// for it.
    fn handled(&self, channel: String, until_ms: i64) -> BoxFuture<'_, ()>;

    /// Whether this node is the live controller with the lowest id, or without any, the lowest long-lived agent.
    fn is_lowest(&self) -> BoxFuture<'_, bool>;

    /// The events of an instant.
    ///
    /// # Errors
    /// For people: the version is not here any more, or a rule refuses.
    fn broadcasts<'a>(
        &'a self,
        instant: &'a Instant,
    ) -> BoxFuture<'a, Result<Vec<Broadcast>, String>>;

    /// Those of the keys that are in use, each with its event while that is in the log.
    fn known<'a>(&'a self, keys: &'a [EventKey]) -> BoxFuture<'a, KnownKeys>;

    /// The replication of these events. Empty when the agent is gone.
    fn replication(&self, events: Vec<Dot>) -> BoxFuture<'_, BTreeMap<Dot, Replication>>;

    /// Reads a channel's checkpoint from etcd, within a few seconds.
    fn load_progress<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<Progress>, String>>;

    /// Writes it, within a second.
    fn store_progress<'a>(
        &'a self,
        channel: &'a str,
        progress: Progress,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// Publishes an event, which is durable here when this returns.
    fn publish(
        &self,
        broadcast: Broadcast,
        may_repeat: bool,
    ) -> BoxFuture<'_, Result<Dot, NotPublished>>;

    /// Put on the record that an instant was fired now, as `count` events.
    fn fired(&self, instant: &Instant, count: usize);

    /// Put on the record that instants were left out.
    fn skipped(&self, skipped: &Skipped);

    /// Put on the record that an instant could not be fired at all.
    fn failed(&self, instant: &Instant, reason: &str);
}

//! Configuration of the agent's core, and the seeded defects that tests enable.

use std::time::Duration;

use cairn_gossip::Defect;

use crate::timing::{
    DEFAULT_CONSUMER_IDLE_MAX, DEFAULT_CURSOR_LOST_AFTER, DEFAULT_CURSOR_WAIT_MAX,
};

/// Settings of the agent's core. [`Config::new`] returns the production defaults.
#[derive(Clone, Debug)]
pub struct Config {
    pub gossip: cairn_gossip::Config,
    /// Channels that this node serves, as `<ruleset>/<name>`; empty means every channel.
    ///
    /// The records of other channels are still replicated.
    pub channels: Vec<String>,
    /// Whether this node serves any channel. A dedicated controller does not.
    pub is_serving: bool,
    /// This node's zone. Zone, labels and node id determine the rollout step that selects the node.
    pub zone: Option<String>,
    /// See [`Config::zone`].
    pub labels: Vec<String>,
    /// Whether games read from this node. Without games it stays on the baseline during a rollout.
    pub has_games: bool,
    /// Maximum number of unacknowledged deliveries per session.
    ///
    /// A higher value keeps a high-latency consumer busy; a lower value bounds redelivery after a crash. At
    /// the limit the session pauses, and nothing is dropped. The default, 256, is an unmeasured guess.
    pub unacked_max: usize,
    /// Maximum number of open sessions. Further sessions fail with
    /// [`ConsumerError::TooManySessions`](crate::ConsumerError::TooManySessions).
    pub sessions_max: usize,
    /// Maximum number of stored cursors. Further consumers fail with
    /// [`ConsumerError::TooManyConsumers`](crate::ConsumerError::TooManyConsumers).
    pub consumers_max: usize,
    /// Retention of an unused consumer name, in node uptime. Afterwards the consumer counts as new.
    pub consumer_idle_max: Duration,
    /// Timeout for a new consumer while this node learns the join point. The consumer must then retry.
    pub join_wait_max: Duration,
    /// Maximum number of acks per consumer that wait for a cursor write. Further acks fail with
    /// [`ConsumerError::TooManyAcks`](crate::ConsumerError::TooManyAcks) and may be retried.
    pub acks_waiting_max: usize,
    /// Timeout for a session that is blocked until this node catches up. A session blocks on unknown stream
    /// incarnations in its cursor and, before a keyed event, on events that it received elsewhere. A higher
    /// value tolerates a larger backlog.
    pub cursor_wait_max: Duration,
    /// Time after which events that a cursor covers, but that have not arrived, are presumed lost with their
    /// node. Until then they block keyed events. A higher value prevents duplicate keys across longer
    /// partitions.
    pub cursor_lost_after: Duration,
    /// Number of versions that stay staged per channel, including the live version. A rollback to them needs
    /// no download or compilation.
    pub versions_kept: usize,
    #[doc(hidden)]
    pub defects: Defects,
}

impl Config {
    #[must_use]
    pub fn new(gossip: cairn_gossip::Config) -> Config {
        Config {
            gossip,
            channels: Vec::new(),
            is_serving: true,
            zone: None,
            labels: Vec::new(),
            has_games: true,
            unacked_max: 256,
            sessions_max: 4_096,
            consumers_max: 4_096,
            consumer_idle_max: DEFAULT_CONSUMER_IDLE_MAX,
            join_wait_max: Duration::from_secs(10),
            acks_waiting_max: 1_024,
            cursor_wait_max: DEFAULT_CURSOR_WAIT_MAX,
            cursor_lost_after: DEFAULT_CURSOR_LOST_AFTER,
            versions_kept: 3,
            defects: Defects::default(),
        }
    }
}

/// Seeded defects, enabled one at a time to prove that the checkers detect them. Never set outside tests.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defects {
    /// Confirms an ack when the cursor write is submitted, before it is durable.
    pub ack_before_fsync: Defect,
    /// Never writes a cursor.
    pub cursor_in_memory: Defect,
    /// Activates a version as soon as its directive arrives.
    pub activate_before_verify: Defect,
    /// Skips the cursor check for events that arrive during a session.
    pub deliver_again: Defect,
    /// Starts the lost-event timer only when a session times out, which short polls never do.
    pub polls_wait_forever: Defect,
    /// Removes lost incarnations from a cursor, and with them the predecessors that they imply.
    pub cut_lost_incarnations: Defect,
    /// Ignores the timer instants that a cursor has seen.
    pub forget_instants: Defect,
    /// Disables fencing, so that a replaced instance can reclaim its consumer name.
    pub no_fencing: Defect,
}

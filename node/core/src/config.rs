//! Configuration of the agent's core, and the seeded defects that tests enable.

use std::time::Duration;

/// Knobs of the agent's core. [`Config::new`] is what ships.
#[derive(Clone, Debug)]
pub struct Config {
    /// The replica's own knobs.
    pub gossip: cairn_gossip::Config,
    /// Channels that this node makes live, as `<ruleset>/<name>`; empty means every channel.
    ///
    /// The records of other channels are still replicated.
    pub channels: Vec<String>,
    /// Whether this node makes any channel live. A dedicated controller does not.
    pub is_serving: bool,
    /// The zone and the labels of this node: they decide with its id in which step of a release it
    /// takes part.
    pub zone: Option<String>,
    /// See [`Config::zone`].
    pub labels: Vec<String>,
    /// Whether games read from this node. Without games it stays on the baseline during a rollout.
    pub has_games: bool,
    /// Deliveries that a session may have without an ack.
    ///
    /// More keeps a distant consumer busy, fewer bounds what it is given again after a crash.
    /// When full, the session waits; nothing is dropped. 256 is a guess until it is measured.
    pub unacked_max: usize,
    /// Sessions open at a time. One more is refused with
    /// [`ConsumerError::TooManySessions`](crate::ConsumerError::TooManySessions).
    pub sessions_max: usize,
    /// Named consumers whose cursors are kept. One more is refused with
    /// [`ConsumerError::TooManyConsumers`](crate::ConsumerError::TooManyConsumers).
    pub consumers_max: usize,
    /// For how much of this node's running time an unused name is kept. A consumer that returns later is told
    /// that it is new.
    pub consumer_idle_max: Duration,
    /// How long a new consumer waits for this node to learn the fleet's present, before it is told to retry.
    pub join_wait_max: Duration,
    /// Acks of one consumer that wait for a cursor write. One more is refused with
    /// [`ConsumerError::TooManyAcks`](crate::ConsumerError::TooManyAcks) and may be sent again.
    pub acks_waiting_max: usize,
    /// How long a session waits for this node to catch up, for as far as it must: for lives that its
    /// cursor names and that have not begun here, and with keyed events for what the consumer has seen
    /// elsewhere. Longer bears a node that has much to catch up with.
    pub cursor_wait_max: Duration,
    /// After how long what a consumer has seen elsewhere, and nobody brings here, counts as lost with its
    /// node. Until then it holds keyed events back. Longer gives no consumer a second copy of a key after a
    /// longer partition.
    pub cursor_lost_after: Duration,
    /// Versions that stay staged per channel, the live one included, so that going back to one of
    /// them needs no download and no compilation.
    pub versions_kept: usize,
    /// Bugs that the tests put back.
    #[doc(hidden)]
    pub defects: Defects,
}

impl Config {
    /// What ships, over a replica with these knobs.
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
            consumer_idle_max: Duration::from_secs(7 * 24 * 3_600),
            join_wait_max: Duration::from_secs(10),
            acks_waiting_max: 1_024,
            cursor_wait_max: Duration::from_secs(30),
            cursor_lost_after: Duration::from_secs(150),
            versions_kept: 3,
            defects: Defects::default(),
        }
    }
}

/// Fixed bugs, put back one at a time to prove that the checkers see them. Never set outside tests.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defects {
    /// Answers an ack when the cursor's write is handed over, not when it is durable.
    pub ack_before_fsync: bool,
    /// Never writes a cursor.
    pub cursor_in_memory: bool,
    /// Makes a version live when its directive arrives.
    pub activate_before_verify: bool,
    /// Believes that no event arrives twice while a session runs.
    pub deliver_again: bool,
    /// Starts the clock for lost events only when one session has waited in vain, which no short poll does.
    pub polls_wait_forever: bool,
    /// Removes lost incarnations from a cursor, and with them the predecessors that they imply.
    pub cut_lost_incarnations: bool,
    /// Ignores the timer instants that a cursor has seen.
    pub forget_instants: bool,
    /// Lets a replaced instance take its name back.
    pub no_fencing: bool,
}

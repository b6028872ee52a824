//! The inputs of the agent's core.

use std::time::Duration;

use cairn_gossip::Cursor;
use cairn_merkle::Digest;

use crate::owner::Instance;

/// Names one transaction of the agent's own (consumers and activation). The replica counts its
/// own, so the two never meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Names one connection of one consumer; chosen by the shell, never used twice while it runs.
pub type SessionId = u64;

/// Most bytes of a consumer's name.
pub const NAME_BYTES_MAX: usize = 128;
/// Most topics that one session may ask for.
pub const TOPICS_MAX: usize = 64;

/// A request to start or resume consuming.
#[derive(Clone, Debug, Default)]
pub struct Subscription {
    /// The consumer's name on this node. An older session of the same name ends.
    pub name: String,
    /// The position to resume from; it overrides the stored cursor. Without either, the consumer
    /// starts from the present.
    pub cursor: Option<Cursor>,
    /// The topics to deliver; empty means all. Others count as delivered.
    pub topics: Vec<String>,
    /// The channels to deliver, besides events for the whole fleet; empty means all.
    pub channels: Vec<String>,
    /// Older events are skipped, and reported as a gap.
    pub age_max: Option<Duration>,
    /// Without one, the client always takes the name.
    pub instance: Option<Instance>,
}

/// Something that happened. Give it to [`Agent::handle`](crate::Agent::handle).
#[derive(Clone, Debug)]
pub enum Input {
    /// Something that concerns the replica.
    /// [`Start`](cairn_gossip::Input::Start) among them comes first and once.
    Gossip(cairn_gossip::Input),
    /// A timer that [`Output::Arm`](crate::Output::Arm) asked for.
    Timer,
    /// A consumer asks for events. Answered by [`Output::Opened`](crate::Output::Opened) or
    /// [`Output::Closed`](crate::Output::Closed).
    Open {
        /// The shell's number for this session.
        session: SessionId,
        /// The request.
        subscription: Subscription,
        /// The wall clock, in milliseconds since the Unix epoch.
        wall_ms: u64,
    },
    /// A consumer is done with everything up to `cursor`. Answered by
    /// [`Output::Acked`](crate::Output::Acked) after the cursor's fsync.
    Ack {
        /// The shell's number for the answer.
        request: u64,
        /// The consumer.
        name: String,
        /// A cursor that came with a delivery.
        cursor: Cursor,
        /// The client's [`Instance::number`].
        instance: Option<u64>,
    },
    /// Forgets a consumer and ends its session. Answered by [`Output::Acked`](crate::Output::Acked) after the fsync.
    Delete {
        /// The shell's number for the answer.
        request: u64,
        /// The consumer.
        name: String,
    },
    /// The session's connection is gone. Not answered.
    Close {
        /// Which.
        session: SessionId,
    },
    /// The writes of an [`Output::Persist`](crate::Output::Persist) are durable.
    Persisted {
        /// Which.
        ticket: Ticket,
    },
    /// A stored bundle was staged before a directive asked for it: one that does soon costs a swap.
    Prepared {
        /// Which.
        digest: Digest,
    },
    /// Nobody supplies the desired version of a channel. A node that serves nothing there falls back to an
    /// earlier version.
    Unavailable {
        /// `<ruleset>/<name>`.
        channel: String,
    },
    /// The answer to an [`Output::Stage`](crate::Output::Stage).
    Staged {
        /// As asked.
        channel: String,
        /// As asked.
        generation: u64,
        /// As asked.
        digest: Digest,
        /// Whether image and modules are there and passed the smoke evaluation.
        result: Result<(), StageFault>,
    },
    /// What [`Output::Activate`](crate::Output::Activate) named cannot be mapped after a restart:
    /// its image is gone or damaged. An older version is tried and this one is staged again.
    ActivationFailed {
        /// As asked.
        channel: String,
        /// As asked.
        generation: u64,
        /// Why.
        fault: StageFault,
    },
}

impl From<cairn_gossip::Input> for Input {
    fn from(input: cairn_gossip::Input) -> Input {
        Input::Gossip(input)
    }
}

/// Why a version cannot go live. The live one stays.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[error("{code}: {detail}")]
pub struct StageFault {
    /// Stable and short, for machines: for example `image`, `compile`, `smoke`.
    pub code: String,
    /// What exactly, for people.
    pub detail: String,
}

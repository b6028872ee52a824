//! The inputs of the agent's core.

use std::time::Duration;

use cairn_gossip::{Cursor, Time};
use cairn_merkle::Digest;

use crate::lineage::Verdict;
use crate::owner::Instance;
use crate::privilege::Privilege;

/// The id of a consumer or activation transaction. The replica's tickets are a separate namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The id of a consumer's connection. The shell assigns it and never reuses it within a process.
pub type SessionId = u64;

pub const NAME_BYTES_MAX: usize = 128;
/// Maximum number of topics per session.
pub const TOPICS_MAX: usize = 64;

/// A request to start or resume consuming.
#[derive(Clone, Debug, Default)]
pub struct Subscription {
    /// The consumer's name on this node. An older session of the same name ends.
    pub name: String,
    /// The position to resume from, which overrides the stored cursor. Without either, the consumer receives
    /// only new events.
    pub cursor: Option<Cursor>,
    /// The topics to deliver; empty means all. Others count as delivered.
    pub topics: Vec<String>,
    /// The channels to deliver, besides events for the whole fleet; empty means all.
    pub channels: Vec<String>,
    /// Older events are skipped, and reported as a gap.
    pub age_max: Option<Duration>,
    /// The client's identity for fencing. If `None`, the client always takes over the name.
    pub instance: Option<Instance>,
    pub privilege: Privilege,
}

#[derive(Clone, Debug)]
pub enum Input {
    /// An input for the replica. [`Start`](cairn_gossip::Input::Start) must be sent first, and only once.
    Gossip(cairn_gossip::Input),
    /// The timer set by [`Output::Arm`](crate::Output::Arm) has fired.
    Timer,
    /// Opens a consumer session. The response is [`Output::Opened`](crate::Output::Opened) or
    /// [`Output::Closed`](crate::Output::Closed).
    Open {
        session: SessionId,
        subscription: Subscription,
        /// The wall clock, in milliseconds since the Unix epoch.
        wall_ms: u64,
    },
    /// A consumer's request has arrived while the event log was being read. If its name is new, it gets a gap for the
    /// later events that it misses. Pass this directly after the start, before the log can advance.
    AskedEarly { name: String, at: Time },
    /// An operator has decided about the cursors that the agent [holds](crate::Agent::holds_cursors).
    DeclareRestore(Verdict),
    /// Acknowledges all events up to `cursor`. [`Output::Acked`](crate::Output::Acked) follows the cursor's
    /// fsync.
    Ack {
        /// Correlation id for the response.
        request: u64,
        name: String,
        /// A cursor that came with a delivery.
        cursor: Cursor,
        /// The client's [`Instance::number`].
        instance: Option<u64>,
        privilege: Privilege,
    },
    /// Deletes a consumer and ends its session. [`Output::Acked`](crate::Output::Acked) follows the fsync.
    Delete {
        /// Correlation id for the response.
        request: u64,
        name: String,
        privilege: Privilege,
    },
    /// The session's connection has closed. There is no response.
    Close { session: SessionId },
    /// The writes of an [`Output::Persist`](crate::Output::Persist) are durable.
    Persisted { ticket: Ticket },
    /// A stored bundle was staged ahead of any directive, so activating it needs only a swap.
    Prepared { digest: Digest },
    /// A channel's desired version is rejected, or no source can supply it. If nothing is live, the node falls
    /// back to an earlier version.
    Unavailable {
        /// `<ruleset>/<name>`.
        channel: String,
    },
    /// The result of an [`Output::Stage`](crate::Output::Stage).
    Staged {
        channel: String,
        generation: u64,
        digest: Digest,
        /// Whether the image and modules were built and passed the smoke evaluation.
        result: Result<(), StageFault>,
    },
    /// An [`Output::Activate`](crate::Output::Activate) failed after a restart, because the image is missing
    /// or corrupt. An older version is activated while the failed version is restaged.
    ActivationFailed { channel: String, generation: u64, fault: StageFault },
}

impl From<cairn_gossip::Input> for Input {
    fn from(input: cairn_gossip::Input) -> Input {
        Input::Gossip(input)
    }
}

/// The reason that a version cannot be activated. The live version is unaffected.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[error("{code}: {detail}")]
pub struct StageFault {
    /// A stable, machine-readable code, such as `image`, `compile` or `smoke`.
    pub code: String,
    /// A human-readable description.
    pub detail: String,
}

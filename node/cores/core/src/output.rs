//! The effects that the agent's core requests from its shell.

use std::time::Duration;

use cairn_gossip::{Cursor, Dot, Time};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::error::ConsumerError;
use crate::input::{SessionId, StageFault, Ticket};
use crate::lineage::Lineage;
use crate::owner::Owner;
use crate::privilege::Privilege;
use crate::status::ActivationRecord;

/// An effect for the shell to perform. Outputs must be performed in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// An effect of the replica. The agent has already handled `Delivered`, `ChannelChanged`, `BundleStored`
    /// and `BundleRejected`, which are passed through only for logs and metrics.
    Gossip(cairn_gossip::Output),
    /// Schedules an [`Input::Timer`](crate::Input::Timer) for `at`, replacing any previous timer.
    Arm { at: Time },
    /// Persists `writes` in one transaction, then reports [`Input::Persisted`](crate::Input::Persisted). The
    /// agent's and the replica's transactions become durable in submission order.
    Persist { ticket: Ticket, writes: Vec<Write> },
    /// Replaces the stored lineage. Its cursors are no longer held, so a copy now counts as the original.
    SaveLineage(Lineage),
    /// A session is open. Deliveries follow.
    Opened {
        session: SessionId,
        /// The position from which the session resumes.
        cursor: Cursor,
        /// The events that were skipped. The cursor is past them.
        gap: Option<Gap>,
    },
    /// A session was refused or has ended.
    Closed { session: SessionId, reason: ConsumerError },
    /// Delivers an event to a session. The shell reads the payload from the node's log.
    Deliver { session: SessionId, delivery: Delivery },
    /// A session has passed over an event on one of its topics, which is addressed to other channel `names`. Each
    /// session reports a topic once.
    Withheld { session: SessionId, topic: String, names: String },
    /// The response to an ack or a deletion, after the cursor's fsync.
    Acked { request: u64, result: Result<(), ConsumerError> },
    /// Builds and smoke-tests a stored bundle's image and modules, then reports
    /// [`Input::Staged`](crate::Input::Staged). Cheap if they are already built.
    Stage { channel: String, generation: u64, digest: Digest },
    /// Activates a version with one atomic swap. Its activation record is already durable.
    Activate { channel: String, record: ActivationRecord },
    /// A candidate failed to stage. The live version is unaffected.
    Rejected { channel: String, generation: u64, digest: Digest, fault: StageFault },
}

/// Events that a consumer will never receive: they expired, were lost, or may be duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Number of skipped events, including expired ones of other topics; `None` if unknown (maybe 0).
    pub events: Option<u64>,
}

impl Gap {
    pub(crate) const UNKNOWN: Gap = Gap { events: None };

    pub(crate) fn merge(self, other: Gap) -> Gap {
        Gap { events: self.events.zip(other.events).map(|(one, other)| one.saturating_add(other)) }
    }
}

/// A reference to an event for delivery to a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Position of the event's batch in the local log.
    pub position: u64,
    /// Zero-based index within the batch.
    pub index: u32,
    /// The event's id.
    pub dot: Dot,
    /// The consumer's cursor after processing this event and all earlier deliveries.
    pub cursor: Cursor,
}

/// A durable update of consumer or activation state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Replaces a consumer's cursor.
    Cursor { name: String, cursor: Cursor },
    /// Removes a consumer's cursor, and sets its idle time to [`RESET_IDLE`](crate::RESET_IDLE).
    ResetCursor { name: String },
    /// Replaces a consumer's idle time.
    Idle {
        name: String,
        /// Measured in node uptime. Zero deletes the entry.
        idle: Duration,
    },
    /// Replaces the owner of a consumer name.
    Owner { name: String, owner: Owner },
    /// Replaces the privilege that a consumer requires of its clients.
    Privilege { name: String, privilege: Privilege },
    /// Removes a consumer's cursor, idle time, owner and privilege.
    RemoveConsumer { name: String },
    /// Replaces a channel's activation history.
    Activations {
        channel: String,
        /// Newest first. The first record is activated after a restart.
        records: Vec<ActivationRecord>,
    },
}

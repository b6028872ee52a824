//! The effects that the agent's core requests from its shell.

use std::time::Duration;

use cairn_gossip::{Cursor, Dot, Time};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::error::ConsumerError;
use crate::input::{SessionId, StageFault, Ticket};
use crate::owner::Owner;
use crate::status::ActivationRecord;

/// Something to do. The order within one call matters: earlier ones come first.
#[derive(Clone, Debug)]
pub enum Output {
    /// Something that the replica asks for. Among what the shell must do for it there is nothing
    /// left to do for `Delivered`, `ChannelChanged`, `BundleStored` and `BundleRejected`: the
    /// agent has acted on them; they pass by for logs and metrics.
    Gossip(cairn_gossip::Output),
    /// Give [`Input::Timer`](crate::Input::Timer) at `at`. A later one replaces an earlier one.
    Arm {
        /// When.
        at: Time,
    },
    /// Make these durable in one transaction, then answer
    /// [`Input::Persisted`](crate::Input::Persisted). Transactions of the agent and of the
    /// replica become durable in the order in which they are asked for.
    Persist {
        /// For the answer.
        ticket: Ticket,
        /// What to write.
        writes: Vec<Write>,
    },
    /// A session stands; deliveries follow.
    Opened {
        /// Which.
        session: SessionId,
        /// Where it resumes.
        cursor: Cursor,
        /// The events that were skipped. The cursor is past them.
        gap: Option<Gap>,
    },
    /// A session was refused or has ended.
    Closed {
        /// Which.
        session: SessionId,
        /// Why.
        reason: ConsumerError,
    },
    /// One event for one session. The payload stands in the node's log.
    Deliver {
        /// To whom.
        session: SessionId,
        /// What.
        delivery: Delivery,
    },
    /// The answer to an ack or a deletion, after the cursor's fsync.
    Acked {
        /// As asked.
        request: u64,
        /// Whether it holds.
        result: Result<(), ConsumerError>,
    },
    /// Build image and modules of a stored bundle and try them, then answer
    /// [`Input::Staged`](crate::Input::Staged). Cheap when they are there already.
    Stage {
        /// For which channel.
        channel: String,
        /// Of which directive.
        generation: u64,
        /// Which bundle.
        digest: Digest,
    },
    /// Make this version live with one atomic swap. Its record is durable.
    Activate {
        /// Where.
        channel: String,
        /// What.
        record: ActivationRecord,
    },
    /// A candidate failed; what is live stays.
    Rejected {
        /// Where.
        channel: String,
        /// Of which directive.
        generation: u64,
        /// Which bundle.
        digest: Digest,
        /// Why.
        fault: StageFault,
    },
}

/// Events that a consumer will never receive: they expired, were lost, or may be repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Their number, which includes expired events of other topics. `None` if it is unknown, and then it
    /// may be zero.
    pub events: Option<u64>,
}

impl Gap {
    pub(crate) const UNKNOWN: Gap = Gap { events: None };

    /// Both gaps as one.
    pub(crate) fn and(self, other: Gap) -> Gap {
        Gap { events: self.events.zip(other.events).map(|(one, other)| one.saturating_add(other)) }
    }
}

/// One event for one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Place of its batch in this node's local order.
    pub local: u64,
    /// Place in that batch, from 0.
    pub index: u32,
    /// Its id.
    pub dot: Dot,
    /// Where the consumer is once it is done with this event and all before it.
    pub cursor: Cursor,
}

/// A durable fact of the agent's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// The cursor of a consumer; replaces the older one.
    Cursor {
        /// Whose.
        name: String,
        /// Where it is.
        cursor: Cursor,
    },
    /// How long a consumer has been unused; replaces the older figure.
    Idle {
        /// Whose.
        name: String,
        /// In this node's running time. Zero removes the figure.
        idle: Duration,
    },
    /// Replaces the owner of a consumer name.
    Owner {
        /// The name.
        name: String,
        /// Its owner.
        owner: Owner,
    },
    /// Removes a consumer's cursor, idle time and owner.
    RemoveConsumer {
        /// Whose.
        name: String,
    },
    /// The versions that a channel keeps; replaces the older list.
    Activations {
        /// Which channel.
        channel: String,
        /// Newest first; the first is the one that goes live at a restart.
        records: Vec<ActivationRecord>,
    },
}

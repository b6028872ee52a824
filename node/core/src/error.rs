//! The errors returned to consumers.

/// Why a consumer's request was refused or its session ended. The stored cursor is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerError {
    /// The name is empty or too long.
    #[error("consumer name is {actual_bytes} bytes, must be 1 to {bytes_max}")]
    NameLength {
        /// Its length.
        actual_bytes: usize,
        /// What is allowed.
        bytes_max: usize,
    },
    /// More topics than one session may ask for.
    #[error("{actual} topics, limit {max}")]
    TooManyTopics {
        /// How many were asked for.
        actual: usize,
        /// What is allowed.
        max: usize,
    },
    /// The node has as many sessions as it may have.
    #[error("the limit of {max} open sessions is reached")]
    TooManySessions {
        /// The limit.
        max: usize,
    },
    /// The node keeps as many cursors as it may keep.
    #[error("the limit of {max} consumers is reached")]
    TooManyConsumers {
        /// The limit.
        max: usize,
    },
    /// Acks arrive faster than cursors can be written.
    #[error("consumer `{name}` has reached the limit of {max} acks waiting to be persisted")]
    TooManyAcks {
        /// Whose.
        name: String,
        /// The limit.
        max: usize,
    },
    /// Nobody of that name ever opened a session here.
    #[error("consumer `{name}` is unknown on this node")]
    UnknownConsumer {
        /// The name.
        name: String,
    },
    /// The cursor has seen events that this node does not have.
    #[error("the cursor covers events of {streams} streams that this node has not received")]
    CursorAhead {
        /// How many streams are behind here.
        streams: usize,
    },
    /// The cursor is from an epoch that this node has not reached. Taken as it is, it would hide new events.
    #[error("the cursor is from epoch {cursor_epoch}, but this node is in epoch {epoch}")]
    CursorFromLaterEpoch {
        /// The cursor's.
        cursor_epoch: u32,
        /// This node's.
        epoch: u32,
    },
    /// This node does not know yet which events the fleet has, so it cannot tell where to start.
    #[error("this node has not yet synchronized its event log with a peer")]
    NotSynchronized,
    /// The consumer was deleted while its session was open.
    #[error("consumer `{name}` was deleted")]
    Deleted {
        /// The name.
        name: String,
    },
    /// The session has reached a gap.
    #[error("consumer `{name}` has to skip events")]
    Overtaken {
        /// The name.
        name: String,
    },
    /// Another session of the same consumer took its place.
    #[error("another session of consumer `{name}` was opened")]
    Superseded {
        /// The name.
        name: String,
    },
    /// Another instance has taken the name since this one last had a session.
    #[error("another instance has replaced this one as consumer `{name}`")]
    Fenced {
        /// The name.
        name: String,
    },
    /// The session has been silent for so long that its last cursor is in danger of expiring.
    #[error("the session has had no event for two epochs")]
    Idle,
    /// The session's number is in use.
    #[error("session {session} is already open")]
    SessionInUse {
        /// The number.
        session: u64,
    },
}

impl ConsumerError {
    /// What to do now, for people.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            ConsumerError::NameLength { .. } => "choose a shorter, non-empty name",
            ConsumerError::TooManyTopics { .. } => {
                "request fewer topics, or omit the list to receive all"
            }
            ConsumerError::TooManySessions { .. } => "close sessions that are no longer used",
            ConsumerError::TooManyConsumers { .. } => {
                "reuse a name, delete unused ones with DELETE /v1/consumers/NAME, or lower --keep-consumers"
            }
            ConsumerError::CursorFromLaterEpoch { .. } => {
                "if this node is partitioned, use another; if the fleet was rebuilt, discard the cursor, and delete \
                 the consumer with DELETE /v1/consumers/NAME"
            }
            ConsumerError::NotSynchronized => {
                "retry; if this persists, start this agent's seeds, or remove dead ones from --seed"
            }
            ConsumerError::Deleted { .. } => "open it again to start from now",
            ConsumerError::TooManyAcks { .. } => "ack the newest cursor only, then retry",
            ConsumerError::UnknownConsumer { .. } => {
                "GET /v1/events?consumer=NAME creates it; GET /v1/consumers lists the names"
            }
            ConsumerError::CursorAhead { .. } => {
                "retry, or use a node that has caught up; without a cursor the session resumes \
                 from the position stored on this node, or from now"
            }
            ConsumerError::Overtaken { .. } => {
                "reopen the session: it reports how many events were missed"
            }
            ConsumerError::Superseded { .. } => "run one instance per consumer name and node",
            ConsumerError::Fenced { .. } => {
                "stop this instance, or give each instance its own name"
            }
            ConsumerError::Idle => "reopen the session, and store its cursor",
            ConsumerError::SessionInUse { .. } => "this is a bug in the agent",
        }
    }
}

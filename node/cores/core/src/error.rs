//! The errors returned to consumers.

/// The reason that a consumer's request failed or its session ended. The stored cursor is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerError {
    /// The name is empty or too long.
    #[error("consumer name is {actual_bytes} bytes, must be 1 to {bytes_max}")]
    NameLength { actual_bytes: usize, bytes_max: usize },
    /// The subscription exceeds the topic limit.
    #[error("{actual} topics, limit {max}")]
    TooManyTopics { actual: usize, max: usize },
    /// The node's session limit is reached.
    #[error("the limit of {max} open sessions is reached")]
    TooManySessions { max: usize },
    /// The node's limit on stored cursors is reached.
    #[error("the limit of {max} consumers is reached")]
    TooManyConsumers { max: usize },
    /// Acks arrive faster than cursors can be written.
    #[error("consumer `{name}` has reached the limit of {max} acks waiting to be persisted")]
    TooManyAcks { name: String, max: usize },
    #[error("consumer `{name}` is unknown on this node")]
    UnknownConsumer { name: String },
    /// The cursor covers events that this node does not have.
    #[error("the cursor covers events of {streams} streams that this node has not received")]
    CursorAhead {
        /// Number of streams on which this node lags.
        streams: usize,
    },
    /// The cursor is from an epoch that this node has not reached. Accepting it would hide new events.
    #[error("the cursor is from epoch {cursor_epoch}, but this node is in epoch {epoch}")]
    CursorFromLaterEpoch { cursor_epoch: u32, epoch: u32 },
    /// This node has not yet learned which events the fleet has, so the start position is unknown.
    #[error("this node has not yet synchronized its event log with a peer")]
    NotSynchronized,
    /// The stored cursor may be outdated. See [`Lineage`](crate::Lineage).
    #[error("the agent's state directory is a copy, so its stored cursors may repeat events")]
    CursorHeld,
    /// The consumer was deleted while its session was open.
    #[error("consumer `{name}` was deleted")]
    Deleted { name: String },
    /// The session has reached a gap.
    #[error("consumer `{name}` has to skip events")]
    Overtaken { name: String },
    /// A newer session of the same consumer replaced this session.
    #[error("another session of consumer `{name}` was opened")]
    Superseded { name: String },
    /// Another instance has taken over the name since this instance's last session.
    #[error("another instance has replaced this one as consumer `{name}`")]
    Fenced { name: String },
    /// The client lacks the consumer's [`Privilege`](crate::Privilege).
    #[error(
        "consumer `{name}` belongs to a client with another role or a wider scope than the token's"
    )]
    Forbidden { name: String },
    /// The session has been idle for so long that its last cursor will soon expire.
    #[error("the session has had no event for two epochs")]
    Idle,
    #[error("session {session} is already open")]
    SessionInUse { session: u64 },
}

impl ConsumerError {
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
            ConsumerError::CursorHeld => {
                "unless a peer decides, create the file `restored` in that directory: empty for a backup, or \
                 containing `keep-cursors` if the directory was only moved"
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
            ConsumerError::Forbidden { .. } => {
                "choose another name, or delete the consumer on the agent's host with `cairn events consumers --delete NAME`"
            }
            ConsumerError::Idle => "reopen the session, and store its cursor",
            ConsumerError::SessionInUse { .. } => "this is a bug in the agent",
        }
    }
}

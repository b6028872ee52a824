//! Errors of publishers and consumers.

use std::io;

/// A call on a publisher or a consumer failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An argument is invalid. The call had no effect.
    #[error("{0}")]
    Invalid(String),
    /// The publisher's queue is full. The event was not queued.
    #[error("{limit} events are waiting for the agent, which is the limit; publish again later")]
    Full {
        /// The capacity of the queue.
        limit: usize,
    },
    /// A flush ran out of time. The work continues until the handle is closed.
    #[error(
        "the flush timed out: {}",
        .0.as_ref().map_or("the agent has not responded yet".to_owned(), Problem::to_string)
    )]
    Timeout(Option<Problem>),
    /// A flush found that an event failed, and the game has not taken its receipt.
    #[error("event {ticket} was not confirmed: {problem}")]
    Unconfirmed {
        /// The latest such event.
        ticket: u64,
        /// The cause.
        problem: Problem,
    },
    /// The subscription has ended permanently.
    #[error(transparent)]
    Ended(Problem),
    /// A background thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// The cause of a failed request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {detail}")]
#[non_exhaustive]
pub struct Problem {
    /// A problem code of the HTTP API, or `unreachable`, `expired`, `unacknowledged`, `forked` or
    /// `bad-response`.
    pub code: String,
    /// A description, with a hint if there is one.
    pub detail: String,
}

impl Problem {
    pub(super) fn new(code: &str, detail: impl Into<String>) -> Problem {
        Problem { code: code.to_owned(), detail: detail.into() }
    }
}

/// Requires 1 to `bytes_max` bytes.
pub(super) fn check_length(label: &str, text: &str, bytes_max: usize) -> Result<(), Error> {
    if (1..=bytes_max).contains(&text.len()) {
        return Ok(());
    }
    Err(Error::Invalid(format!("{label} has {} bytes, expected 1 to {bytes_max}", text.len())))
}

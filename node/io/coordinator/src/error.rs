//! Coordinator errors.

use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use crate::record::Revision;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CoordinatorError {
    /// No endpoint responded in time. A write may have been applied, but is safe to retry: all writes are
    /// idempotent or compare-and-swap.
    #[error("no response for {:.1} s; {endpoint}: {reason}", waited.as_secs_f64())]
    Unreachable {
        /// The last endpoint tried.
        endpoint: String,
        waited: Duration,
        /// The last failure.
        reason: String,
    },
    /// Another writer changed the channel first. The proposal was not applied.
    #[error("channel {channel} is at revision {}, expected {}", or_none(actual), or_none(expected))]
    Conflict { channel: String, expected: Option<Revision>, actual: Option<Revision> },
    /// The coordinator rejected the request because of credentials, permissions or quota. Nothing changed.
    #[error("coordinator at {endpoint} refused to {operation}: {reason}")]
    Refused {
        endpoint: String,
        /// The attempted operation.
        operation: String,
        reason: String,
    },
    /// A stored value does not decode. Cairn neither uses nor deletes it.
    #[error("value of {key} is corrupt: {reason}")]
    Corrupt {
        key: String,
        /// The revision that a proposal must expect in order to replace the value.
        revision: Revision,
        reason: String,
    },
    /// The record to be written is too large. Nothing was sent.
    #[error("{label} is {actual_bytes} bytes, limit {limit_bytes}")]
    TooLarge {
        /// The kind of record.
        label: String,
        actual_bytes: usize,
        limit_bytes: usize,
    },
    /// A name cannot be part of a key. Nothing was sent.
    #[error("{kind} {value:?} is not a valid name: {reason}")]
    Name {
        /// The kind of name.
        kind: &'static str,
        /// The rejected name, truncated to 64 characters.
        value: String,
        reason: String,
    },
    /// A setting is missing or invalid. Nothing was opened or sent.
    #[error("setting {setting}: {reason}")]
    Setting {
        /// The user-facing name of the setting.
        setting: &'static str,
        reason: String,
    },
    /// The embedded coordinator could not read or write its directory. After a failed write the state on disk
    /// is unknown, so all writes fail until the directory is reopened.
    #[error("coordinator file {}: {reason}", path.display())]
    Storage { path: PathBuf, reason: String },
}

impl CoordinatorError {
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            CoordinatorError::Unreachable { .. } => {
                "check that the endpoint is correct and its server is running; live versions keep \
                 serving, and writes are safe to retry"
            }
            CoordinatorError::Conflict { .. } => {
                "read the channel's current state, then retry if the change still applies"
            }
            CoordinatorError::Refused { .. } => {
                "check the etcd user, its permissions on Cairn's prefix, and the space quota"
            }
            CoordinatorError::Corrupt { .. } => {
                "find out which other client writes under Cairn's prefix; the next accepted \
                 directive replaces the value"
            }
            CoordinatorError::TooLarge { .. } => {
                "records hold heads and directives, never content: shorten the reason and the \
                 actor"
            }
            CoordinatorError::Name { .. } => {
                "use letters, digits, '.', '_', '-' and '+', at most 128 bytes"
            }
            CoordinatorError::Setting { .. } => "correct the setting, or unset it",
            CoordinatorError::Storage { .. } => {
                "check the directory's free space and permissions, then restart"
            }
        }
    }
}

fn or_none(revision: &Option<Revision>) -> String {
    revision.map_or_else(|| "none".to_owned(), |revision| revision.to_string())
}

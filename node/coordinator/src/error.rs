//! Coordinator errors.

use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use crate::record::Revision;

/// A call on a coordinator failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CoordinatorError {
    /// No endpoint answered in time. A write may have happened: repeat it (all are idempotent or
    /// compare-and-swap).
    #[error("no response for {:.1} s; {endpoint}: {reason}", waited.as_secs_f64())]
    Unreachable {
        /// The endpoint that was asked last.
        endpoint: String,
        /// How long.
        waited: Duration,
        /// The last failure.
        reason: String,
    },
    /// Somebody else changed the channel first. Nothing changed.
    #[error("channel {channel} is at revision {}, expected {}", shown(actual), shown(expected))]
    Conflict {
        /// Which channel.
        channel: String,
        /// What the caller expected.
        expected: Option<Revision>,
        /// What stands there.
        actual: Option<Revision>,
    },
    /// The coordinator answered and said no: credentials, permissions, quota. Nothing changed.
    #[error("coordinator at {endpoint} refused to {what}: {reason}")]
    Refused {
        /// Who.
        endpoint: String,
        /// What was asked.
        what: String,
        /// Its answer.
        reason: String,
    },
    /// A stored value is not one of ours. It is never used and never deleted by us.
    #[error("value of {key} is corrupt: {reason}")]
    Corrupt {
        /// Its key.
        key: String,
        /// What a proposal that replaces it has to expect.
        revision: Revision,
        /// What is wrong with it.
        reason: String,
    },
    /// Our own record is too large. Nothing was sent.
    #[error("{what} is {actual_bytes} bytes, limit {limit_bytes}")]
    TooLarge {
        /// Which record.
        what: String,
        /// Its size.
        actual_bytes: usize,
        /// What is allowed.
        limit_bytes: usize,
    },
    /// A name cannot be part of a key. Nothing was sent.
    #[error("{what} {value:?} is not a valid name: {reason}")]
    Name {
        /// What kind of name.
        what: &'static str,
        /// What was given, cut at 64 characters.
        value: String,
        /// Why not.
        reason: String,
    },
    /// A setting is missing or wrong. Nothing was opened or sent.
    #[error("setting {setting}: {reason}")]
    Setting {
        /// Its name, as the user writes it.
        setting: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// The embedded coordinator could not read or write its directory. After a failed write it
    /// refuses everything until it is opened again: what is on disk is the truth.
    #[error("coordinator file {}: {reason}", path.display())]
    Storage {
        /// The file.
        path: PathBuf,
        /// The operating system's words.
        reason: String,
    },
}

impl CoordinatorError {
    /// What to do now.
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

fn shown(revision: &Option<Revision>) -> String {
    revision.map_or_else(|| "none".to_owned(), |revision| revision.to_string())
}

//! The retention limits that a node with a small log tells its peers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The most that an event log retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLimits {
    pub bytes: u64,
    pub events: u64,
    pub age: Duration,
}

impl LogLimits {
    pub const DEFAULT: LogLimits =
        LogLimits { bytes: 1 << 30, events: 4_000_000, age: Duration::from_secs(3 * 24 * 3_600) };

    /// Returns whether this log retains everything that `other` does.
    pub(crate) fn includes(&self, other: &LogLimits) -> bool {
        self.bytes >= other.bytes && self.events >= other.events && self.age >= other.age
    }

    /// Returns whether this log may lack events that most nodes retain.
    pub(crate) fn is_small(&self) -> bool {
        !self.includes(&LogLimits::DEFAULT)
    }
}

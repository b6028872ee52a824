//! The kinds of broadcast tree.

use serde::{Deserialize, Serialize};

/// What trees are for. What waits on its way finds other trees than what does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// Events and records: passed on at once.
    News,
    /// What nodes say about themselves: told together, and behind everything else.
    Statuses,
}

//! The kinds of broadcast tree.

use serde::{Deserialize, Serialize};

/// The traffic that a tree carries. Batched and immediate messages have different fastest paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// Events and records, which are relayed immediately.
    Updates,
    /// Node statuses, which are batched and sent at the lowest priority.
    Statuses,
}

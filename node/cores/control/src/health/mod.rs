//! Fleet health: findings, blockers, durability and notifications.

pub(crate) mod blockers;
pub mod changes;
pub mod disagreement;
pub mod durability;
pub(crate) mod findings;
pub mod incidents;
pub mod notify;
pub mod timeline;

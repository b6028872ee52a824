//! Fleet health: findings, blockers, durability and notifications.

pub(crate) mod blockers;
pub mod disagreement;
pub mod durability;
pub(crate) mod findings;
pub mod notify;

//! What is wrong with the fleet, and who is told.

pub(crate) mod blockers;
pub mod disagreement;
pub mod durability;
pub(crate) mod findings;
pub mod notify;

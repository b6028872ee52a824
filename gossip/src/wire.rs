//! The wire protocol: frames and their parts.

pub mod changes;
pub mod frame;
pub(crate) mod join_state;
pub(crate) mod log_limits;
pub mod part;
pub(crate) mod patch;
pub mod tree;

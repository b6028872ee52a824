//! The boundary between a replica and its shell, which does the I/O.

pub(crate) mod effects;
pub mod input;
pub mod output;
pub mod recovered;
pub(crate) mod repair;
pub(crate) mod send_queue;
pub mod stats;
pub(crate) mod tick;

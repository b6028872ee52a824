//! Publishing and consuming events.

pub(crate) mod abi;
pub(crate) mod consumer;
mod handle;
pub(crate) mod publisher;

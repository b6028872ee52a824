//! The socket protocol of `docs/socket.md`, without its transport.
//!
//! The agent serves it on a connection, and a [`Session`] inside a game's process. It is internal to Cairn.
#![allow(missing_docs, reason = "internal")]

mod catalog;
pub mod frame;
mod inputs;
mod session;
mod values;
mod version;

pub use catalog::Listing;
pub use inputs::{Inputs, Packed, classify};
pub use session::Session;
pub use values::{Assignment, Values};
pub use version::VersionInfo;

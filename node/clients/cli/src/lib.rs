//! The flags, contexts, output formats and signal handling that the subcommands share.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod context;
pub mod executor;
pub mod flags;
pub mod output;
#[cfg_attr(windows, path = "signal/windows.rs")]
pub mod signal;

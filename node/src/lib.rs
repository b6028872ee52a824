//! The `cairn` binary: its command line and subcommands.
//!
//! | module | contents |
//! |---|---|
//! | [`cli`] | argument parsing and dispatch |
//! | [`authoring`] | subcommands that work on rules |
//! | [`operating`] | subcommands that operate a fleet through an agent's API |
//! | [`serving`] | subcommands that run a server, and the assembly of a node from its crates |
//! | [`flags`], [`output`], [`signal`] | flags, output formats and signal handling that they share |
//!
//! Each of the first four depends only on those that follow it in this order: `cli`, `serving`,
//! `operating`, `authoring`. `serving` is not built for Windows.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod authoring;
pub mod cli;
mod executor;
pub mod flags;
#[cfg(unix)]
mod moved;
pub mod operating;
pub mod output;
#[cfg(unix)]
pub mod serving;
#[cfg_attr(windows, path = "signal/windows.rs")]
pub mod signal;

#[cfg(unix)]
#[doc(hidden)]
pub use moved::*;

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

// Linked only for the features that its manifest selects.
use cairn_features as _;

pub mod cli;
pub mod operating;
#[cfg(unix)]
pub mod serving;

pub use cairn_authoring as authoring;
pub use cairn_cli::{flags, output, signal};

//! The subcommands that work on rules: check, test, simulate, import, build.
//!
//! They need no running agent, and must not depend on `cairn_agent` or `cairn_api`. Some can query an
//! agent through `cairn_client`.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod accidents;
pub mod breaking;
pub mod build;
pub mod calendar;
pub mod check;
pub mod codegen;
pub mod compile;
mod condition_args;
pub mod cost;
pub mod csv;
pub mod diagnostics;
pub mod draft;
pub mod drift;
pub mod eval;
pub mod explain;
pub mod export;
pub mod fmt;
mod follow;
pub mod git;
pub mod github;
pub mod import;
pub mod init;
mod line_endings;
pub mod local;
pub mod lsp;
pub mod merge;
pub mod plan;
pub mod player;
pub mod replace;
pub mod roll;
pub mod sarif;
pub mod scope_args;
pub mod sim;
pub mod state_args;
pub mod test;
pub mod testing;
pub mod version;
pub mod watch;

//! Support for tests that run real processes. This crate is internal.
//!
//! [`Cli`] runs a command to its [`Output`], or starts a server as a [`Process`]. [`http`] sends
//! requests, and [`eventually`] polls for a condition. These are asynchronous and return errors;
//! [`blocking`] has the same operations for plain `#[test]` functions, and panics instead.
//!
//! It depends on no other Cairn crate, so the tests of every crate can use it.

mod args;
pub mod artifacts;
pub mod blocking;
mod capture;
mod cli;
pub mod descriptors;
pub mod exit;
pub mod files;
pub mod http;
mod output;
mod poll;
mod port;
mod process;
pub mod process_tree;
pub mod receiver;
pub mod signal;
pub mod slot;

use std::time::Duration;

pub use args::Args;
pub use cli::{Async, Cli, Runner};
pub use output::Output;
pub use poll::{eventually, eventually_within, until};
pub use port::Port;
pub use process::Process;

/// Default timeout. It only bounds a hang, so it allows for a debug build on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(180);

//! Support for game servers without an SDK: their files, hooks and health probes.
//!
//! This is the I/O shell around `cairn_core::files`. The agent drives one [`Deployer`] for each [`Server`].
//!
//! | module | contents |
//! |---|---|
//! | [`settings`], `config`, [`secrets`] | the host's configuration |
//! | `deployer` | the steps of a deployment: check, install, reload |
//! | `render`, `renderings` | templates, and their retained results |
//! | `site`, `dry_run` | one server's files, in either layout |
//! | `versions`, `tree` | the folders behind the `current` link |
//! | `install`, `access`, `drift`, `root` | in-place updates, and their verification, without following links |
//! | `command`, `output`, [`probe`] | child processes and health probes |
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

mod access;
mod command;
mod config;
mod deployer;
mod drift;
mod dry_run;
mod install;
mod output;
pub mod probe;
mod render;
mod renderings;
mod root;
pub mod secrets;
pub mod settings;
mod site;
mod tree;
mod versions;

pub use cairn_template::Patterns;
pub use command::{command_output, validate as validate_command};
pub use config::{Hooks, Identity, Instance, Layout, Server};
pub use deployer::{Deployer, Deployment};
pub use drift::Scan;
pub use dry_run::dry_run;

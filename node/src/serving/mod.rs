//! The subcommands that configure, run or diagnose a server: `setup`, `join`, `agent`, `dev`, `bridge`,
//! `config`, `doctor` and `wait`.

pub mod agent;
pub mod agent_page;
pub mod bridge;
pub mod config;
pub mod coordinator;
pub mod dev;
pub mod doctor;
mod dry_run;
pub mod host_directory;
pub mod node;
mod ownership;
pub mod service;
pub mod settings;
pub mod setup;
pub mod wait;

//! The subcommands that run or diagnose a server: `agent`, `dev`, `bridge`, `config` and `doctor`.

pub mod agent;
pub mod agent_page;
pub mod bridge;
pub mod config;
pub mod coordinator;
pub mod dev;
pub mod doctor;
pub mod node;
pub mod service;
pub mod settings;

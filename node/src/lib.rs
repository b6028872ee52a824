//! The agent, its coordinators, its local API and the command line of Cairn.
//!
//! This crate is the shell around the pure cores: it owns sockets, disk, clock and etcd, and it
//! carries out what `cairn_core` decides. Decisions are made in `cairn_gossip` and `cairn_core`;
//! nothing here chooses what is accepted, in which order, or when a version becomes live.
//!
//! | module | noun |
//! |---|---|
//! | [`agent`] | one running node: configuration, loop, and the handle that callers hold |
//! | [`store`] | what survives a power cut: the redb journal and the files beside it |
//! | [`link`] | TCP between agents: framing, bounded queues, limits |
//! | [`secure`] | who belongs to a cluster, and the TLS that proves it |
//! | [`token`] | what lets other machines use the API |
//! | [`stage`] | from a stored bundle to something that may go live |
//! | [`live`] | what is live now, and evaluation on it |
//! | [`identity`] | who this node is and whom it believes |
//! | [`kill`] | the signed record that switches a rule off |
//! | [`handled`] | the signed record of how far timers were handled |
//! | [`coordinator`] | who decides the order of directives: embedded or etcd |
//! | [`controller`] | the elected one: timers |
//! | [`config`] | the settings of `cairn agent`: flag, variable, file, default |
//! | [`service`] | what a supervisor such as systemd is told |
//! | [`api`], [`cli`] | what people and game servers talk to |
//! | [`client`], [`failure`], [`exit`] | how commands and pages ask an agent, and how they end when that fails |
//! | [`console`] | a fleet as people look at it: the page, the same in a terminal |
//! | [`lsp`] | the language server for editors |
//! | [`telemetry`] | logs, traces, metrics |
//! | [`sources`], [`diagnostics`] | reading a rule folder, showing what is wrong with it |
//! | [`trust`] | the directory of keys |
//! | [`descriptors`] | how many files and sockets may be open |
//! | [`duration`], [`size`], [`base64url`] | `500ms`, `30s`; `1GiB`; bytes as text |
//! | [`suggest`] | did you mean |
//! | [`text`] | what people wrote, shown as text |
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the shell is where the real clock and the system's randomness enter"
)]

pub mod agent_page;
pub mod cli;
pub mod compile;
pub mod config;
pub mod diagnostics;
pub mod github;
mod moved;
pub mod node;
pub mod sarif;
pub mod service;

#[doc(hidden)]
pub use moved::*;

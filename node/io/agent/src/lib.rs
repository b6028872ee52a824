//! The agent: the event loop around `cairn_core`, its links to peers, the leader's tasks and telemetry.
//!
//! This crate is the I/O shell around the pure state machines in `cairn_gossip` and `cairn_core`. It owns the
//! sockets, disk and clock, and executes their outputs. It does not depend on the rule compiler.
//!
//! | module | contents |
//! |---|---|
//! | [`agent`] | one running node: configuration, event loop, and the handle that callers hold |
//! | [`controller`] | the leader's tasks: timers and rollouts |
//! | [`link`] | TCP between agents: handshake, framing, bounded queues |
//! | [`telemetry`] | logs, traces and metrics |
//! | [`descriptors`] | the file descriptor budget |
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod agent;
pub mod controller;
pub mod descriptors;
pub mod link;
pub mod telemetry;

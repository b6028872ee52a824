//! End-to-end tests on real processes: agents, etcd, proxies, stock clients.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "real processes run on the real clock"
)]

pub mod catalog;
pub mod conformance;
pub mod cpu;
pub mod sample;
pub mod seed;
pub mod subscriber;

pub use cairn_fixtures::{
    agent, check, consumer, etcd, fleet, network, publisher, reader, recorder, rules, shutdown,
};

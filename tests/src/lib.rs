//! End-to-end tests on real processes: agents, etcd, proxies, stock clients.
//!
//! Each piece starts what it needs on free loopback ports in temporary directories, and ends it
//! when it is dropped, also on failure.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "real processes run on the real clock"
)]

pub mod agent;
pub mod catalog;
pub mod chaos;
pub mod check;
pub mod consumer;
pub mod cpu;
pub mod etcd;
pub mod fleet;
pub mod network;
pub mod publisher;
pub mod reader;
pub mod recorder;
pub mod rules;
pub mod sample;
pub mod seed;
pub mod shutdown;
pub mod subscriber;

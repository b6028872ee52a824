//! End-to-end tests on real processes: agents, etcd, proxies, stock clients.
//!
//! Each fixture uses free loopback ports and temporary directories, and stops its processes on drop, even
//! after a failure.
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
pub mod conformance;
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

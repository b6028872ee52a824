//! The integration tests, in one binary to save link time.

mod chaos;
mod content_api;
mod control;
mod coordinator_etcd;
mod disagreements;
mod dropped;
mod durability;
mod edge;
mod etcd_cluster;
mod etcd_down;
mod events;
mod exactly_once;
mod failover;
mod files;
mod games;
mod half_broken;
mod helm;
mod hosts;
mod kills;
mod languages;
mod minetest;
mod monitoring;
mod namespace;
mod released;
mod released_control;
mod releases;
mod restarts;
mod samples;
mod transfer;
mod upgrade;
mod watchers;

const BINARY: &str = env!("CARGO_BIN_EXE_cairn-under-test");

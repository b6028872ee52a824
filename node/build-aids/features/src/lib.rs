//! An empty crate whose manifest aligns dependency features.
//!
//! Cargo selects features separately for each command, and separately for build scripts. One
//! feature of a small crate that differs between `cargo run` and `cargo test --workspace` recompiles
//! everything above it. The binary depends on this crate so that both commands share one build;
//! `xtask/tests/features.rs` names any feature that is missing here.
//!
//! This crate is internal to Cairn.

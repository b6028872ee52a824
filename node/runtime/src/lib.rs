//! Runs stored bundles: [`stage`] compiles and checks one, [`live`] holds the active version of each
//! channel and evaluates requests on it.
//!
//! It compiles WebAssembly to machine code, and does not depend on the rule compiler.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod live;
pub mod stage;

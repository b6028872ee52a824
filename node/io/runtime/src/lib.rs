//! Runs stored bundles: [`stage`] compiles and checks one, [`live`] holds the active version of each
//! channel and evaluates requests on it.
//!
//! It compiles WebAssembly to machine code, and does not depend on the rule compiler. On Windows, which has
//! no agent, it only interprets local bundles, and links neither the store nor Cranelift.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]
#![cfg_attr(windows, allow(dead_code, reason = "only agents activate versions"))]

pub mod live;
#[cfg_attr(windows, path = "stage/windows.rs")]
pub mod stage;

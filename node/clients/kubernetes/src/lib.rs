//! Kubernetes integration: `bridge` is the controller that applies `RulesetRelease` objects to a
//! fleet, and [`chart`] packages a published version as a Helm chart.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

#[cfg(unix)]
pub mod bridge;
pub mod chart;

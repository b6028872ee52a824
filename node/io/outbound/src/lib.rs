//! Requests to other systems: the shared HTTP [`client`], and the controllers' webhooks and metric gates, for
//! which `cairn_control` decides what to send, and when.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(clippy::disallowed_methods, reason = "an I/O crate: it uses the real clock")]

pub mod client;
pub mod gate;
mod http;
pub mod prometheus;
pub mod settings;
pub mod tls;
pub mod webhook;

//! The console: a web page and a terminal view of a fleet, and shared parts for standalone HTML reports.
//!
//! ```text
//! responses ─► survey ─► view ─► page      in a browser
//!                 ▲        └───► terminal  `cairn top`
//!              tracker
//! ```
//!
//! These stages do no I/O. [`poller`] polls an agent while the console has viewers, and [`site`] serves the
//! page. The `cairn` crate mounts it twice: read-only in every agent, and with forms in `cairn console`.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod actions;
mod activity;
pub mod address;
pub mod arguments;
pub mod changes;
pub mod editor;
pub mod fleet;
pub mod forms;
pub mod frame;
mod heat;
mod kill_picker;
mod listing;
pub mod page;
pub mod parts;
pub mod pending;
pub mod poller;
pub mod problems;
pub mod responses;
mod schedule;
pub mod site;
pub mod summary;
pub mod survey;
pub mod terminal;
mod timeline;
pub mod tracker;
pub mod traffic;
pub mod view;

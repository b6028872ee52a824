//! A fleet as people look at it: one page, the same in a terminal, and the parts of pages in files.
//!
//! ```text
//! answers ─► survey ─► view ─► page      in a browser
//!               ▲        └───► terminal  `cairn top`
//!            memory
//! ```
//!
//! All of that is pure. [`poller`] asks an agent, as often as somebody watches; [`site`] serves the page. The
//! `cairn` crate mounts it twice: read-only in every agent, and with forms in `cairn console`.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod actions;
pub mod answers;
pub mod changes;
pub mod fleet;
mod heat;
pub mod memory;
pub mod page;
pub mod parts;
pub mod poller;
pub mod problems;
pub mod site;
pub mod summary;
pub mod survey;
pub mod terminal;
pub mod view;

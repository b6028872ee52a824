//! Decisions about a channel's plain files on this host: when to swap them, when to reload the program that
//! reads them, and which old ones to keep.

mod arrival;
mod edits;
mod history;
mod loaded;
mod manifest;
mod ownership;
mod reload;

pub use arrival::{Arrival, is_rollback};
pub use edits::{Edits, Integrity};
pub use history::History;
pub use loaded::{Deviation, Loaded, is_reverted};
pub use manifest::{Changes, Digests, Entry, Found, Manifest, Update};
pub use ownership::Ownership;
pub use reload::{Action, Reload, Reloader, Reloaders};

//! Decisions about a channel's plain files on this host: when to swap them, when to reload the program that
//! reads them, and which old ones to keep.

mod arrival;
mod history;
mod reload;

pub use arrival::Arrival;
pub use history::History;
pub use reload::{Action, Reloader};

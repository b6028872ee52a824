//! The rule editor: typed forms for declarations, and the source edits that their submissions mean. No I/O.
//!
//! Forms come from the source text, so they also open while the rules have errors. The caller compiles and
//! tests the edited text before it writes it.

mod accents;
pub mod data;
mod dependent;
mod experiment;
mod form;
pub mod history;
mod index;
mod live;
mod moment;
mod new_timer;
pub mod pages;
mod patch;
mod removal;
mod saves;
#[cfg(test)]
mod tests;
pub mod trigger;
mod value;

pub use experiment::choose_param;
pub use form::{Form, Rules};
pub use index::index;
pub use live::{Context, Killed};
pub use moment::Moment;
pub use new_timer::{one_off, period};
pub use removal::Removal;
pub use saves::{Rewrite, Save, Saves};
pub use value::instant_ms;

/// Proposes the browser's time zone, adds date pickers, and updates odds and values while the user types.
pub const SCRIPT: &str = include_str!("editor.js");

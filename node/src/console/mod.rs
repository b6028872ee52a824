//! A fleet as people look at it: one page, the same in a terminal, and the parts of pages in files.
//!
//! ```text
//! answers ─► survey ─► view ─► page      in a browser
//!               ▲        └───► terminal  `cairn top`
//!            memory
//! ```
//!
//! All of that is pure. [`look`] asks an agent, as often as somebody watches; [`site`] serves the page. An
//! agent's own page is in [`own`] and only reads; an operator's, with forms that do what the
//! command line does, in `cli::console`.

pub mod answers;
pub mod changes;
pub mod fleet;
mod heat;
pub mod look;
pub mod memory;
pub mod offer;
pub mod own;
pub mod page;
pub mod parts;
pub mod site;
pub mod survey;
pub mod terminal;
pub mod trouble;
pub mod verdict;
pub mod view;

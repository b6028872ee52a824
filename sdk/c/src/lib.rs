//! The C library for games: rules, rolls and timers for C, C++, C# and Python.
//!
//! `include/cairn.h` is generated from these files and documents the whole API. A game opens one handle per
//! evaluating thread. The handle or an `evaluation` owns all memory that a result points to, and the
//! library never calls back into the game. `args` validates arguments, `answer` lays out results, and
//! `failure::call` converts every failure into a status and a message. `content` reads data tables, files,
//! and text and list parameters from a version that the game has pinned.
#![allow(non_camel_case_types, reason = "the types use their C names")]
#![allow(clippy::missing_safety_doc, reason = "the header states the shared safety contract")]

pub mod abi;
mod answer;
mod args;
mod begun;
mod callers;
mod calls;
mod content;
mod evaluation;
mod events;
mod exit;
mod failure;
mod object;
mod requests;
#[cfg(windows)]
mod resident;
mod rules;
mod session;
mod targeting;

pub use begun::*;
pub use calls::*;
pub use content::abi::*;
pub use content::calls::*;
pub use events::abi::*;
pub use events::consumer::*;
pub use events::publisher::*;
pub use object::*;
pub use requests::*;
pub use rules::cairn_rules;
pub use session::*;
pub use targeting::*;

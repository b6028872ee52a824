//! The handling of plain files that the compiler and the agent share: [templates](Template),
//! [readers](document), [syntax checks](syntax) and [path patterns](Patterns). It does no I/O.
//!
//! This crate is internal to Cairn: its API can change in any release.

pub mod document;
mod escape;
mod patterns;
mod placeholder;
mod plain;
mod skeleton;
pub mod syntax;
mod template;
#[cfg(test)]
mod tests;

pub use patterns::Patterns;
pub use placeholder::{Name, Placeholder, Value};
pub use skeleton::Skeleton;
pub use template::Template;

//! The readers of JSON, YAML, TOML and XML, for plain files, templates, table sources and imports.
//!
//! Each feeds a [`Tree`], whose [`Purpose`] decides how strict the reader is and which values are kept.

pub mod json;
mod node;
mod position;
mod token;
pub mod toml;
mod tree;
pub mod xml;
mod xml_tree;
pub mod yaml;
mod yaml_repair;
mod yaml_scalar;

pub use node::{Node, Value};
pub use position::{Finding, Position};
pub(crate) use token::{Style, Token};
pub(crate) use tree::VALUES_MAX;
pub use tree::{Branch, NESTING_MAX, Purpose, Sink, Tree};
pub use yaml_scalar::plain_scalar;

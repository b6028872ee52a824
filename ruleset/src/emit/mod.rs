//! Compiles a typed program to WebAssembly fragments and a bundle, or to Rust source.

mod builder;
mod bundle;
mod code;
mod fragment;
pub mod rust;

pub use builder::Builder;
pub use bundle::{BuildError, Built, bundle};
pub use cairn_bundle::pin::pinned;
pub use fragment::{encode, fragment};

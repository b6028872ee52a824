//! From the typed program to WebAssembly fragments and a bundle, and to Rust source.

mod builder;
mod bundle;
mod code;
mod fragment;
mod pin;
pub mod rust;

pub use builder::Builder;
pub use bundle::{BuildError, Built, bundle};
pub use fragment::{encode, fragment};
pub use pin::pinned;

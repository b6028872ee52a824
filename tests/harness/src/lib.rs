//! Support for tests that run real processes. This crate is internal.
//!
//! It depends on no other Cairn crate, so the tests of every crate can use it.

pub mod deadline;
pub mod descriptors;
pub mod signal;

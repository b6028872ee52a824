//! Data tables, plain files, and text and list parameters.
//!
//! These calls read a pinned version and not the handle, so they take no lock, and their results stay valid
//! across ticks.

pub(crate) mod abi;
pub(crate) mod calls;

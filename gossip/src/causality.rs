//! Causality tracking: version vectors, and cursors as their compact form.

pub(crate) mod absent;
pub mod cursor;
pub mod era;
pub mod incarnations;
pub mod vector;

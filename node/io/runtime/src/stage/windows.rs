//! The part of staging that local evaluation needs on Windows: a version in memory.

mod error;
mod loaded;

pub use error::StageError;
pub(crate) use loaded::Loaded;

//! Structure-aware mutations, for inputs that byte-level mutation would never reach: a module with
//! correct lengths after an instruction was inserted, or a manifest with a valid root.
//!
//! Each takes an input and a seed and returns a new input. Anything else is delegated to the
//! fuzzing engine's mutator, which is passed in. Mutations are deterministic if that mutator is.

mod dice;
mod formats;
mod module;
mod source;

pub use formats::formats;
pub use module::module;
pub use source::source;

/// The engine's own mutator: changes bytes without knowing what they mean, and leaves at most as many
/// as it is told.
pub type Plain<'a> = &'a mut dyn FnMut(&mut Vec<u8>, usize);

/// What makes an input of at most so many bytes from another one and a seed.
pub type Mutate = fn(&[u8], usize, u32, Plain<'_>) -> Vec<u8>;

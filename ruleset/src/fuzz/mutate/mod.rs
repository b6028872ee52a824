//! Structure-aware mutations, for inputs that byte-level mutation would never reach: a module with
//! correct lengths after an instruction was inserted, or a manifest with a valid root.
//!
//! Each takes an input and a seed and returns a new input. Anything else is delegated to the
//! fuzzing engine's mutator, which is passed in. Mutations are deterministic if that mutator is.

mod formats;
mod module;
mod rng;
mod source;

pub use formats::formats;
pub use module::module;
pub use source::source;

/// The fuzzing engine's byte-level mutator. Takes the input and its maximum size.
pub type Plain<'a> = &'a mut dyn FnMut(&mut Vec<u8>, usize);

/// A custom mutator. Takes the input, the maximum size, a seed and the engine's mutator.
pub type Mutate = fn(&[u8], usize, u32, Plain<'_>) -> Vec<u8>;

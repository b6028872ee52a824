//! The SDK's interpreter for the whitelisted opcodes.
//!
//! It serves hosts without a code generator, readers whose engine differs from the agent's, and
//! games without an agent; it does not need wasmtime. Results are bit-identical, traps included. A
//! fragment is validated and translated once. An evaluation allocates nothing, makes no external
//! calls and takes time proportional to the instruction count established by the whitelist.

mod machine;
mod op;
#[cfg(test)]
mod tests;
mod translate;

pub(crate) use machine::{Machine, Trap};
pub(crate) use translate::{Module, translate};

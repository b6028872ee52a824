//! Differential testing of every back end on random well-typed rule sets.
//!
//! A seed generates a rule set as *source text*, with every type, operator, function, edge value, counter,
//! timer, parameter and loot mask of the language, so the whole compiler is exercised. The rule set is
//! evaluated on random inputs by the reference interpreter, and by
//!
//! - wasmtime, as agents and games do;
//! - the SDK's own interpreter of the whitelisted opcodes;
//! - the emitted Rust, compiled by `rustc` as `no_std` with every warning an error;
//! - Node's own WebAssembly.
//!
//! Odd seeds also have audiences, an experiment and targeted overrides. The reference takes their values from an
//! independent [`Oracle`]; the SDK and the emitted Rust resolve them themselves.
//!
//! All outputs must be bit-identical. A failing case is shrunk, and printed with its seed and a command that
//! reproduces it. `cargo xtask agree` is the long run. The tests do a short run, and check that seeded
//! miscompilations are detected.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod backend;
mod case;
mod draft;
mod input;
mod oracle;
mod random;
mod run;

pub use backend::{Backend, BackendError};
pub use case::{Case, Output, Unit};
pub use input::{Input, inputs};
pub use oracle::Oracle;
pub use random::Rng;
pub use run::{Difference, compare, shrink};

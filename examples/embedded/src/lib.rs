//! The treasure hunt's rules inside a `no_std` crate: no agent, no WebAssembly, no allocation.
//!
//! `tests/embedded.rs` compares the compiled rules with the reference interpreter.
#![no_std]

include!(concat!(env!("OUT_DIR"), "/rules.rs"));

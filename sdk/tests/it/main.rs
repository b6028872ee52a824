//! The integration tests: one binary, because every further one is linked with all it depends on.

mod agreement;
mod context;
mod decision;
mod evaluate;
mod golden;
mod loot;
mod programs;
mod reader;
mod released;
mod schema;
#[path = "../support/mod.rs"]
mod support;
mod tree;

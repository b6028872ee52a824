//! The integration tests, in one binary so that dependencies are linked only once.

mod agreement;
#[path = "../support/allocations.rs"]
mod allocations;
mod context;
mod contract;
mod decision;
mod evaluate;
mod fork;
mod generated;
mod golden;
mod loot;
mod needs;
mod omitted;
mod programs;
mod reader;
mod released;
mod reports;
mod schema;
#[path = "../support/mod.rs"]
mod support;
mod targeting;
mod tree;

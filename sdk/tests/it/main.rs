//! The integration tests, in one binary so that dependencies are linked only once.

mod agreement;
mod context;
mod contract;
mod decision;
mod evaluate;
mod fork;
mod generated;
mod golden;
mod loot;
mod programs;
mod reader;
mod released;
mod reports;
mod schema;
#[path = "../support/mod.rs"]
mod support;
mod targeting;
mod tree;

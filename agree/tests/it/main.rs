//! The integration tests: one binary, because every further one is linked with all it depends on.

mod acceptance;
mod agree;
mod lookups;
mod loot;
mod planted;

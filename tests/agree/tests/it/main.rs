//! The integration tests, in one binary to save link time.

mod acceptance;
mod agree;
mod lookups;
mod loot;
mod mutation;
mod targeting;

//! The integration tests, in one binary because each additional binary links all dependencies again.

mod acceptance;
mod agree;
mod lookups;
mod loot;
mod mutation;

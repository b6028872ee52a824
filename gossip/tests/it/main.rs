//! The integration tests, in one binary because each additional binary links all dependencies
//! again.

mod broadcast;
mod bundles;
mod catch_up;
mod delegation;
mod golden_files;
mod large;
mod limits;
mod members;
mod net;
mod properties;
mod replicas;
mod retention;
mod soak;

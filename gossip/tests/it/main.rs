//! The integration tests, in one binary because each additional binary links all dependencies
//! again.

mod bridged;
mod bundles;
mod catching_up;
mod frozen;
mod large;
mod laws;
mod limits;
mod members;
mod net;
mod replicas;
mod retention;
mod soak;
mod spread;

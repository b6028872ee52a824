//! The integration tests: one binary, because every further one is linked with all it depends on.

mod bridged;
mod bundles;
mod catching_up;
mod frozen;
mod laws;
mod limits;
mod net;
mod replicas;
mod retention;
mod soak;
mod spread;

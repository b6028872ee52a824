//! The integration tests, in one binary so that dependencies are linked once.

mod broadcast;
mod bundles;
mod catch_up;
mod delegation;
mod dial_out;
mod golden_files;
mod handover;
mod history;
mod idle;
mod lapse;
mod large;
mod limits;
mod loading;
mod members;
mod net;
mod new_consumers;
mod properties;
mod replicas;
mod retention;
mod soak;

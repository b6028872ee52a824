//! A fleet survives the loss of its disks or of etcd, on real processes.
//!
//! These tests use the fixture of [`crate::control`]. The upgrade to durable state is in [`crate::upgrade`].

mod backup;
mod content;
mod decisions;
mod fleets;
mod golden;
mod hung_disk;
mod loss;
mod membership;
mod records;
mod retention;
mod roles;
mod rotation;
mod webhooks;

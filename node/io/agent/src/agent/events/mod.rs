//! Games' events: publishing, delivery and retention.

pub(crate) mod cache;
pub(crate) mod consumers;
pub(crate) mod dead_letter;
pub(crate) mod drain;
pub(crate) mod early_consumers;
pub(crate) mod publishers;
pub(crate) mod retention;

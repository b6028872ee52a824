//! The replicated data, as it is signed, sent and stored.

pub mod channel_names;
pub mod directive;
pub(crate) mod dropped;
pub mod earlier_formats;
pub mod event;
pub mod evicted;
pub mod head;
pub(crate) mod header;
pub(crate) mod keys;
pub mod notice;
pub mod status;
pub mod tombstone;
pub mod verify;

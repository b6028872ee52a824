//! The messages between callers, components and the event loop, and their errors.

pub(crate) mod completion;
pub(crate) mod deadlines;
pub(crate) mod effects;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod request;
pub(crate) mod timer_channels;

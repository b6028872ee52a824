//! The C library, called as a game calls it.

mod calls;
mod cases;
mod content;
mod content_cases;
#[cfg(target_os = "linux")]
mod contract;
mod evaluation;
mod events;
mod header;
mod scheduled;
mod streams;
mod targeting;

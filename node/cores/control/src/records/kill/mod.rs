//! Kill switches.
//!
//! Each (channel, rule) pair has one [`Register`]. A record lists the kills that its author had seen, and
//! supersedes only those: a kill wins over a concurrent unkill, as an addition wins in an observed-remove set.
//!
//! A register keeps at most four concurrent kills beside its latest record. A fragment's kill records its
//! rules, so it survives a rename. Kills signed by a revoked key lapse at once, unless the key list
//! [keeps](super::revocation) them.

mod barrier;
mod earlier_formats;
pub mod history;
mod record;
mod register;
mod table;

pub use barrier::Barrier;
pub use record::{KILL_BYTES_MAX, Kill, Record};
pub use register::Register;
pub use table::{Disabled, Kills};

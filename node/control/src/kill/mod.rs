//! Kill switches.
//!
//! Each (channel, rule) pair has one [`Register`]. A record lists the kills that its author had seen, and
//! supersedes only those: a kill wins over a concurrent unkill, as an addition wins in an observed-remove set.

mod barrier;
mod record;
mod register;
mod table;

pub use barrier::Barrier;
pub use record::{KILL_BYTES_MAX, Kill, Record};
pub use register::Register;
pub use table::{Disabled, Kills};

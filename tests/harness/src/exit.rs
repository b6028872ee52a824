//! The documented exit codes of `cairn`, repeated here so that tests notice a change.

pub const OK: i32 = 0;
/// An invalid command line or setting.
pub const USAGE: i32 = 2;
/// The input has errors, a check failed, or two versions differ.
pub const FINDINGS: i32 = 3;
/// A rollout was rejected or rolled back.
pub const ROLLED_BACK: i32 = 4;
/// The operation timed out, and may still complete.
pub const TIMEOUT: i32 = 5;
/// The agent or the coordinator is unreachable.
pub const UNAVAILABLE: i32 = 6;
/// A concurrent change won, or the target already exists.
pub const CONFLICT: i32 = 7;

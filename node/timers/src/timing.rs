//! The timers' time constants, and the relations between them.

/// Maximum clock skew: a timestamp in a directive or a checkpoint that is further ahead is not trusted.
pub(crate) const SKEW_MAX_MS: i64 = 60_000;
/// Time that a claim covers beyond its instant, and minimum interval between completions. Limits a frequent
/// timer to two writes per window.
pub(crate) const WINDOW_MS: i64 = 5_000;
/// The record is rewritten this often, in case etcd was emptied.
pub(crate) const REFRESH_MS: i64 = 600_000;

//! The timers' time constants, and the relations between them.

/// Maximum clock skew: a timestamp in a directive or a checkpoint that is further ahead is not trusted.
pub(crate) const SKEW_MAX_MS: i64 = 60_000;
/// Time that a claim covers beyond its instant, and minimum interval between completions. Limits a frequent
/// timer to two writes per window.
pub(crate) const WINDOW_MS: i64 = 5_000;
/// The ledger's record is rewritten this often, in case etcd was emptied.
pub(crate) const REFRESH_MS: i64 = 600_000;
/// The default of [`Limits::hold_ms_max`](crate::Limits::hold_ms_max).
pub(crate) const HOLD_MS_MAX: i64 = 10_000;
/// The default of [`Limits::late_ms_max`](crate::Limits::late_ms_max).
pub const LATE_MS_MAX: i64 = 3 * 24 * 3_600_000;
/// Delay from which [`Missed::Latest`](cairn_bundle::ir::Missed::Latest) no longer fires a missed instant.
pub(crate) const CATCH_UP_MS: i64 = 15 * 60_000;
/// The default of [`Limits::pause_ms_max`](crate::Limits::pause_ms_max).
pub const PAUSE_MS_MAX: i64 = 5_000;

const _: () = {
    // A new completion is written sooner than an unchanged record.
    assert!(WINDOW_MS < REFRESH_MS);
    // Waiting for a version, or starting from an old record, makes no instant too old to fire.
    assert!(HOLD_MS_MAX + REFRESH_MS + SKEW_MAX_MS < LATE_MS_MAX);
};

//! This machine's wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns milliseconds since the Unix epoch. For display, metrics and audit records, never for ordering.
#[expect(clippy::disallowed_methods, reason = "this is the real clock")]
pub fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

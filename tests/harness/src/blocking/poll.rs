//! Blocking polling.
#![expect(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::time::Instant;

use crate::TIMEOUT;
use crate::poll::pause;

/// Polls until `condition` holds. Panics after [`TIMEOUT`].
#[track_caller]
pub fn until(mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    let mut attempt = started;
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "the condition is still false after {TIMEOUT:?}");
        std::thread::sleep(pause(started.elapsed(), attempt.elapsed()));
        attempt = Instant::now();
    }
}

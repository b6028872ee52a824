//! Polling for a condition that no event announces.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::time::{Instant, sleep, timeout};

use crate::TIMEOUT;

const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A cheap check, such as reading a file, backs off no further, so it still sees brief states.
const CHEAP_PAUSE_MAX: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Returns the pause after a failed check that took `cost`, in a wait that has lasted `waited`.
///
/// It backs off to ten times the cost, so a long wait that starts a program for each check leaves the CPU to the
/// processes that it waits for.
pub(crate) fn pause(waited: Duration, cost: Duration) -> Duration {
    (waited / 2).clamp(PAUSE_MIN, (cost * 10).clamp(CHEAP_PAUSE_MAX, PAUSE_MAX))
}

/// Repeats `check` until it succeeds. After [`TIMEOUT`], returns its last error.
pub async fn eventually<T>(check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    eventually_within(TIMEOUT, check).await
}

/// Repeats `check` until it succeeds. After `limit`, returns its last error.
pub async fn eventually_within<T>(
    limit: Duration,
    mut check: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let started = Instant::now();
    loop {
        let attempt = Instant::now();
        let result = timeout(limit, check()).await.context("a check did not return")?;
        if result.is_ok() || started.elapsed() > limit {
            return result.with_context(|| format!("still failing after {limit:?}"));
        }
        sleep(pause(started.elapsed(), attempt.elapsed())).await;
    }
}

/// Polls until `condition` holds. Fails after [`TIMEOUT`].
pub async fn until(mut condition: impl AsyncFnMut() -> bool) -> Result<()> {
    eventually(async || {
        ensure!(condition().await, "the condition is false");
        Ok(())
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_waits_with_costly_checks_back_off() {
        let ms = Duration::from_millis;
        for (waited, cost, expected) in
            [(30, 30, 20), (400, 30, 200), (9_000, 30, 300), (9_000, 900, 500), (9_000, 1, 50)]
        {
            assert_eq!(pause(ms(waited), ms(cost)), ms(expected), "{waited} ms, {cost} ms");
        }
    }
}

//! Polling for a condition that no event announces.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::time::{Instant, sleep, timeout};

use crate::TIMEOUT;

pub(crate) const INTERVAL: Duration = Duration::from_millis(50);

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
        let result = timeout(limit, check()).await.context("a check did not return")?;
        if result.is_ok() || started.elapsed() > limit {
            return result.with_context(|| format!("still failing after {limit:?}"));
        }
        sleep(INTERVAL).await;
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

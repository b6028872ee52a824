//! The handshake budget of an overloaded node.
//!
//! A handshake that times out is wasted work for both sides, and is then repeated. An overloaded node
//! therefore runs few dials at a time, and gives each handshake longer.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// Maximum number of concurrent dials under overload. Further dials wait in order.
const DIALS_MAX: usize = 4;
/// Time after which a dial frees its slot, so that dead hosts do not block dials to live ones.
const SLOT_TIME_MAX: Duration = Duration::from_secs(1);
/// The score that is logged: a lag of 800 ms.
const WARNING_SCORE: u32 = 4;

pub(super) struct Budget {
    /// See [`cairn_gossip::Replica::overload`].
    overload: AtomicU32,
    has_warned: AtomicBool,
    dials: Semaphore,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget {
            overload: AtomicU32::new(0),
            has_warned: AtomicBool::new(false),
            dials: Semaphore::new(DIALS_MAX),
        }
    }
}

impl Budget {
    /// Sets the score, and logs the start and the end of a serious overload.
    pub(super) fn set_overload(&self, score: u32) {
        self.overload.store(score, Ordering::Relaxed);
        if score >= WARNING_SCORE && !self.has_warned.swap(true, Ordering::Relaxed) {
            let hint = "check CPU throttling, host load and disk latency";
            tracing::warn!(score, hint, "agent is overloaded; failure detection is slower");
        } else if score == 0 && self.has_warned.swap(false, Ordering::Relaxed) {
            tracing::info!("agent is no longer overloaded");
        }
    }

    /// Runs a dial when it is its turn.
    pub(super) async fn admit<T>(&self, dial: impl Future<Output = T>) -> T {
        let mut dial = Box::pin(dial);
        if self.overload.load(Ordering::Relaxed) > 0 {
            let _slot = self.dials.acquire().await;
            if let Ok(result) = timeout(SLOT_TIME_MAX, &mut dial).await {
                return result;
            }
        }
        dial.await
    }

    /// Runs `work` for up to `limit`, and as long again for each point of the overload score.
    pub(super) async fn timeout<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, Elapsed> {
        let (mut work, mut extensions) = (Box::pin(work), 0);
        loop {
            match timeout(limit, &mut work).await {
                Err(_) if extensions < self.overload.load(Ordering::Relaxed) => extensions += 1,
                result => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;
    use futures::future::join_all;
    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn dials_wait_only_under_overload_and_not_for_hung_ones() {
        for (overload, expected) in [(0, 6), (1, DIALS_MAX)] {
            let budget = Budget { overload: overload.into(), ..Budget::default() };
            let (started, all_started) = (Cell::new(0), Barrier::new(6));
            let dial = async || {
                started.set(started.get() + 1);
                all_started.wait().await;
            };
            let mut dials = Box::pin(join_all((0..6).map(|_| budget.admit(dial()))));
            let is_done = (&mut dials).now_or_never().is_some();
            assert_eq!(started.get(), expected);
            if !is_done {
                timeout(Duration::from_secs(60), dials).await.unwrap();
            }
        }
    }
}

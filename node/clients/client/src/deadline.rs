//! An inactivity timeout for requests, which progress resets.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The time of the last progress, and the timeout.
pub(crate) struct Deadline(watch::Sender<(Instant, Duration)>);

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Deadline {
        Deadline(watch::Sender::new((Instant::now(), timeout)))
    }

    /// Restarts the timeout.
    pub(crate) fn renew(&self, timeout: Duration) {
        self.0.send_replace((Instant::now(), timeout));
    }

    /// Waits for the deadline, and returns the timeout that elapsed.
    pub(crate) async fn expired(&self) -> Duration {
        let mut current = self.0.subscribe();
        loop {
            let (since, timeout) = *current.borrow_and_update();
            let rest = timeout.saturating_sub(since.elapsed());
            if tokio::time::timeout(rest, current.changed()).await.is_err() {
                return timeout;
            }
        }
    }
}

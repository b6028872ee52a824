//! A request's deadline, which progress moves.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The time of the last progress, and how long to wait for more.
pub(crate) struct Deadline(watch::Sender<(Instant, Duration)>);

impl Deadline {
    pub(crate) fn after(patience: Duration) -> Deadline {
        Deadline(watch::Sender::new((Instant::now(), patience)))
    }

    /// Starts the wait again.
    pub(crate) fn renew(&self, patience: Duration) {
        self.0.send_replace((Instant::now(), patience));
    }

    /// Waits until it has passed. Returns how long nothing has progressed.
    pub(crate) async fn passed(&self) -> Duration {
        let mut current = self.0.subscribe();
        loop {
            let (since, patience) = *current.borrow_and_update();
            let rest = patience.saturating_sub(since.elapsed());
            if tokio::time::timeout(rest, current.changed()).await.is_err() {
                return patience;
            }
        }
    }
}

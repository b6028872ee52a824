//! Files that may change while the agent runs: they are read again now and then, and when asked.

use std::time::Duration;

use cairn_gossip::Time;

use super::event_loop::Running;

/// How often they are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(30);

impl Running {
    /// Looks at the files when it is time.
    pub(super) fn look_at_files(&mut self) {
        let now = self.clock.now();
        if now.since(self.looked_at_files) >= LOOK_EVERY {
            self.read_files_again(now);
        }
    }

    pub(super) fn read_files_again(&mut self, now: Time) {
        self.looked_at_files = now;
        match self.credentials.reload() {
            Ok(true) => tracing::info!("the new credentials are in force"),
            Ok(false) => {}
            Err(error) => {
                let hint = error.hint();
                tracing::warn!(%error, hint, "the credentials before stay in force");
            }
        }
        // Also without news: a certificate ends by itself.
        self.links.recheck();
    }
}

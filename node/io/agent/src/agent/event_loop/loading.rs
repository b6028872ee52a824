//! The loop of a restarting agent while its event log is being read.
//!
//! The core takes kill switches and rollbacks from the peers that it dials. Requests, reports, the election and the
//! listener wait, so the fleet sees the agent return only when it can do everything.

use std::time::Duration;

use cairn_gossip::Input;
use tokio::task::{JoinError, JoinHandle};

use super::{EventLoop, Queues};
use crate::agent::sleeper::Sleeper;

/// The time to wait if no timer is armed, which does not happen while the core polls its peers.
const IDLE_MAX: Duration = Duration::from_secs(1);

impl EventLoop {
    /// Runs a core [without its log](cairn_core::Agent::without_log) until `reading` ends, and closes its links.
    pub(super) async fn run_while_reading<T>(
        &mut self,
        mut reading: JoinHandle<T>,
        queues: &mut Queues,
    ) -> Result<T, JoinError> {
        self.input(Input::Start);
        self.io.coordination.announce_contacts(&mut self.fx);
        self.drive();
        let mut sleeper = Sleeper::default();
        let read = loop {
            // The cause of a failed write may be a corrupt database, which the reader reports.
            if self.fx.ended().is_some() {
                break reading.await;
            }
            let next = self.core_deadlines().min().unwrap_or(self.fx.now().plus(IDLE_MAX));
            let sleep = sleeper.until(self.fx.instant(next));
            let (accepts, has_tasks) = (self.io.disk.accepts_input(), !self.fx.tasks().is_empty());
            tokio::select! {
                read = &mut reading => break read,
                Some(completion) = queues.completions.recv() => self.on_completion(completion),
                () = sleep => self.poll_core(),
                Some(event) = queues.links.recv(), if accepts => self.on_link_event(event),
                Some(_) = self.fx.tasks().join_next(), if has_tasks => {}
            }
            self.drive();
        };
        for peer in self.io.peers.links().close_all() {
            self.input(Input::Disconnected { peer });
        }
        read
    }
}

//! The end of a command's wait, when every live node has the change and only games lack it.

use std::time::Duration;

use cairn_cli::output;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::name_list;

/// Polling interval. These games need an operator or a restart, so it is longer than that for nodes.
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Time after which the hosts are printed. Before that, a check of a port may still clear them.
const NOTE_DELAY: Duration = Duration::from_millis(1_500);

pub(in crate::operating) struct GameWait {
    /// The result on the nodes, such as `1.4.1 is active`.
    state: String,
    timeout: Duration,
    /// The time since which the command has waited for games.
    held_since: Option<Duration>,
    has_noted: bool,
}

impl GameWait {
    pub(in crate::operating) fn new(state: String, timeout: Duration) -> GameWait {
        GameWait { state, timeout, held_since: None, has_noted: false }
    }

    /// Returns whether to poll again, after a pause if games on `hosts` lack the change. The poll after the last of
    /// them is repeated too, because an agent that has just returned was not counted in it.
    ///
    /// # Errors
    /// Exit code 5 if games lack the change after the timeout.
    pub(in crate::operating) async fn holds(
        &mut self,
        hosts: &[String],
        elapsed: Duration,
    ) -> Result<bool, Failure> {
        if hosts.is_empty() {
            return Ok(self.held_since.take().is_some());
        }
        let (state, hosts) = (&self.state, name_list(hosts));
        if elapsed >= self.timeout {
            let elapsed = duration::show(elapsed);
            let message =
                format!("{state} on the live nodes, but after {elapsed} games lack it on {hosts}");
            return Err(Failure::new(Exit::Timeout, message).hint(
                "the change is recorded; remove the cause or restart those games, and repeat the command to wait again",
            ));
        }
        let held_for = elapsed.saturating_sub(*self.held_since.get_or_insert(elapsed));
        if held_for >= NOTE_DELAY && !std::mem::replace(&mut self.has_noted, true) {
            output::note(&format!("  {state} on the live nodes; waiting for the games on {hosts}"));
        }
        tokio::time::sleep(POLL_PERIOD).await;
        Ok(true)
    }
}

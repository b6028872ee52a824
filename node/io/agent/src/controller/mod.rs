//! The leader's tasks: driving rollouts, and firing the timers of every channel, served locally or not.
//!
//! | module | contents |
//! |---|---|
//! | [`leadership`] | whether this node fires timers (pure) |
//! | `checkpoints` | the record of how far timers have fired |
//! | `evidence` | the stored failures and totals of rollouts |
//! | `measurement` | the queries and commands of metric gates |
//! | `rollout_driver` | signing and proposing what `cairn_control` decides for the leader |
//! | [`host`] | the interface that the controller needs from its node |
//! | `run` | the loop around [`cairn_timers`] |
//! | `agent_host` | the host implementation for an agent |
//! | `versions` | the versions whose timers are evaluated |
//!
//! Every node runs these tasks. The leader is elected through the coordinator. While there is no leader
//! (etcd is unreachable), the live controller with the lowest id fires timers, or the lowest live agent if
//! no controller is alive. Two concurrent leaders are harmless: an instant's events are a pure function of
//! (digest, timer, instant) and carry a key, and each node delivers only the first copy.
//!
//! The agent, not this module, writes the fleet's higher generation back to a coordinator that fell behind,
//! because its event loop sees both states.

mod agent_host;
mod checkpoints;
mod evidence;
pub mod host;
pub mod leadership;
mod measurement;

mod rollout_driver;
mod run;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::agent::AgentHandle;

/// Timeout for the final writes to the coordinator at shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Handle to a running controller. When it is dropped, the controller resigns and another node takes over.
#[derive(Debug)]
#[must_use = "dropping the handle stops the controller"]
pub struct ControllerHandle {
    timers: JoinHandle<()>,
    rollouts: JoinHandle<()>,
    /// Dropping this sender stops the rollout task.
    running: Option<oneshot::Sender<()>>,
}

impl ControllerHandle {
    /// Stores the evidence of running rollouts, and then stops.
    pub async fn stop(mut self) {
        self.running = None;
        if tokio::time::timeout(STOP_TIMEOUT, &mut self.rollouts).await.is_err() {
            tracing::warn!("stopping before the latest evidence of rollouts is stored");
        }
    }
}

impl Drop for ControllerHandle {
    fn drop(&mut self) {
        self.timers.abort();
        self.rollouts.abort();
    }
}

/// Spawns the controller's tasks, which run until the handle is dropped or the agent stops.
pub fn spawn(agent: AgentHandle) -> ControllerHandle {
    let host = Arc::new(agent_host::AgentHost::new(agent.clone()));
    let timers = tokio::spawn(run::run(host));
    let (running, stop) = oneshot::channel();
    let rollouts = tokio::spawn(rollout_driver::run(agent, stop));
    ControllerHandle { timers, rollouts, running: Some(running) }
}

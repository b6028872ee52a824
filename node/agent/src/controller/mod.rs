//! The elected one: fires the timers of every channel, whether it serves that channel or not.
//!
//! | module | noun |
//! |---|---|
//! | [`timers`] | which instants are to be fired now (pure) |
//! | [`leadership`] | whether this node fires them (pure) |
//! | [`timer_events`] | the keys and seeds of an instant's events (pure) |
//! | `rollout_driver` | signing and proposing what `cairn_control` decides for the leader |
//! | [`host`] | what the controller needs of its node |
//! | `run` | the loop between them |
//! | `agent_host` | the host that is an agent |
//! | `versions` | the versions whose timers it evaluates |
//!
//! Every node runs one. Who leads is elected by the coordinator; while nobody is elected (etcd is
//! away), the live controller with the lowest id stands in. Two leaders at once are harmless: an
//! instant's events are a pure function of (digest, timer, instant) and carry a key, and the first
//! copy at a node is the only one that is delivered there.
//!
//! Writing the fleet's higher generation back to a coordinator that fell behind is the agent's
//! task: it sees both sides in its loop.

mod agent_host;
pub mod host;
pub mod leadership;

mod rollout_driver;
mod run;
pub mod timer_events;
pub mod timers;
mod versions;

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::agent::AgentHandle;

/// A running controller. Dropping it stops it: it resigns, and another node takes over.
#[derive(Debug)]
#[must_use = "dropping the handle stops the controller"]
pub struct ControllerHandle {
    timers: JoinHandle<()>,
    releases: JoinHandle<()>,
}

impl Drop for ControllerHandle {
    fn drop(&mut self) {
        self.timers.abort();
        self.releases.abort();
    }
}

/// Stand for controller on behalf of a running agent, until the handle is dropped or the agent
/// stops.
pub fn spawn(agent: AgentHandle) -> ControllerHandle {
    let host = Arc::new(agent_host::AgentHost::new(agent.clone()));
    let timers = tokio::spawn(run::run(host));
    ControllerHandle { timers, releases: tokio::spawn(rollout_driver::run(agent)) }
}

//! A complete node: an agent, its local API and, if it can be the leader, its controller.
//!
//! `cairn agent` runs one node per process and `cairn dev` runs several. Both start and stop them through
//! this module, so `dev` exercises the production code path.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use cairn_agent::agent::{self, AgentConfig, AgentHandle, StartError};
use cairn_agent::controller::{self, ControllerHandle};
use cairn_agent::telemetry::{self, TelemetryError};
use cairn_api::server::Listeners;
use cairn_api::{ApiConfig, ApiError, ApiServer};
use cairn_platform::{Readers, Replacement};
use serde::Serialize;

use super::agent_page;

const CONTROLLER_POLL_INTERVAL: Duration = Duration::from_millis(100);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// After this time, a restart goes ahead, and fails with the lock's error.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Node {
    agent: AgentHandle,
    api: ApiServer,
    controller: Option<ControllerHandle>,
}

/// A startup or reload error. A failed start leaves nothing running; a failed reload changes nothing.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The API cannot listen.
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("the agent did not start")]
    Agent(#[from] StartError),
    /// The log filter is invalid.
    #[error("setting `log`")]
    Log(#[from] TelemetryError),
}

impl NodeError {
    /// Formats the error with its chain of causes.
    pub fn describe(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            text = format!("{text}: {error}");
            cause = error.source();
        }
        text
    }

    pub fn hint(&self) -> Option<String> {
        match self {
            NodeError::Api(error) => Some(error.hint()),
            NodeError::Agent(error) => error.hint(),
            NodeError::Log(_) => None,
        }
    }
}

/// A node's identity and addresses, as written to the ready file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeInfo {
    /// Node id, 32 hex digits.
    pub id: String,
    pub name: String,
    /// Local URL of the API: `http://127.0.0.1:PORT`.
    pub api: String,
    /// Path of the API's Unix socket.
    pub socket: Option<String>,
    /// State directory, from which the SDK reads rules.
    pub state: String,
    pub gossip: String,
    /// URL of the separate metrics listener: `http://HOST:PORT/metrics`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics: Option<String>,
}

impl Node {
    /// Binds the API, starts the agent and begins serving. Games are served while the agent reads its event log.
    pub async fn start(config: AgentConfig, api: ApiConfig) -> Result<Node, NodeError> {
        loop {
            // Bind first, so that a bad address fails before anything is written.
            let bound = Listeners::bind(api.clone()).await?;
            let with_api = AgentConfig { api: Some(bound.addr()), ..config.clone() };
            let starting = match agent::open(with_api).await {
                Ok(starting) => starting,
                Err(error) => {
                    bound.discard();
                    return Err(error.into());
                }
            };
            let api = ApiServer::start(starting.handle().clone(), bound, agent_page::routes);
            starting.handle().announce_api(api.url(), api.socket());
            match starting.finish().await {
                Ok(Some(agent)) => {
                    let controller = Some(controller::spawn(agent.clone()));
                    return Ok(Node { agent, api, controller });
                }
                failed => {
                    api.stop().await;
                    failed?;
                    await_release(&config.state_dir).await;
                }
            }
        }
    }

    pub fn agent(&self) -> &AgentHandle {
        &self.agent
    }

    pub fn info(&self) -> NodeInfo {
        NodeInfo {
            id: self.agent.node().to_string(),
            name: self.agent.name().to_owned(),
            api: self.api.url().to_owned(),
            socket: self.api.socket().map(|path| path.display().to_string()),
            state: self.agent.store().dir().root().display().to_string(),
            gossip: self.gossip().to_string(),
            metrics: self.api.metrics().map(|addr| format!("http://{addr}/metrics")),
        }
    }

    pub fn gossip(&self) -> SocketAddr {
        self.agent.gossip_addr()
    }

    /// Applies a new log filter and reloads the node's keys and certificates.
    pub async fn reload(&self, log: &str) -> Result<(), NodeError> {
        telemetry::set_filter(log)?;
        self.agent.reload();
        Ok(())
    }

    /// Keeps serving until a controller would record this node's stop, or for `limit`.
    pub(super) async fn await_controller(&self, limit: Duration) {
        let is_missing = async || matches!(self.agent.is_stop_witnessed().await, Ok(false));
        let returned = async {
            if is_missing().await {
                tracing::info!("waiting for a controller before stopping");
            }
            while is_missing().await {
                tokio::time::sleep(CONTROLLER_POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(limit, returned).await.is_err() {
            tracing::warn!("stopping without a controller, which may list this agent as down");
        }
    }

    /// Stops the controller and the API, then the agent that both depend on. Returns once all have stopped.
    pub async fn stop(mut self) {
        if let Some(controller) = self.controller.take() {
            controller.stop().await;
        }
        self.agent.prepare_stop().await;
        self.api.stop().await;
        self.agent.shutdown().await;
    }
}

/// Waits until this process's stopped agent has unlocked its state directory, so that it can start again.
/// Aborted tasks and running disk jobs keep the lock a little longer than the agent.
pub(super) async fn await_release(state: &Path) {
    let released = async {
        while cairn_store::is_locked(state) {
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(RELEASE_TIMEOUT, released).await;
}

/// Writes a ready file atomically.
pub fn write_ready<T: Serialize>(path: &Path, ready: &T) -> std::io::Result<()> {
    let mut text = serde_json::to_vec(ready)?;
    text.push(b'\n');
    Replacement::new(path, &text, Readers::Usual)?.commit()
}

#[cfg(test)]
mod tests {
    use cairn_store::StateDir;

    use super::*;

    #[tokio::test]
    async fn a_restart_waits_for_the_last_holder_of_the_state_directory() {
        let home = tempfile::tempdir().unwrap();
        let state = home.path().join("state");
        let held = StateDir::open(&state).unwrap();
        let restart = async {
            await_release(&state).await;
            StateDir::open(&state)
        };
        // `join!` polls the restart first, while the lock is held.
        let (opened, ()) = tokio::join!(restart, async { drop(held) });
        opened.unwrap();
    }
}

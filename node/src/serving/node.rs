//! A complete node: an agent, its local API and, if it can be the leader, its controller.
//!
//! `cairn agent` runs one node per process and `cairn dev` runs several. Both start and stop them through
//! this module, so `dev` exercises the production code path.

use std::net::SocketAddr;
use std::path::Path;

use cairn_agent::agent::{self, AgentConfig, AgentHandle, StartError};
use cairn_agent::controller::{self, ControllerHandle};
use cairn_agent::telemetry::{self, TelemetryError};
use cairn_api::server::Listeners;
use cairn_api::{ApiConfig, ApiError, ApiServer};
use serde::Serialize;

use super::agent_page;

/// A node that runs.
pub struct Node {
    agent: AgentHandle,
    api: ApiServer,
    controller: Option<ControllerHandle>,
}

/// Why a node did not start, and nothing of it runs; or did not reload, and runs on as it was.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The API cannot listen.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The agent did not start.
    #[error("the agent did not start")]
    Agent(#[from] StartError),
    /// The filter of log lines does not parse.
    #[error("setting `log`")]
    Log(#[from] TelemetryError),
}

impl NodeError {
    /// The whole story, causes included.
    pub fn describe(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            text = format!("{text}: {error}");
            cause = error.source();
        }
        text
    }

    /// What to do about it.
    pub fn hint(&self) -> Option<String> {
        match self {
            NodeError::Api(error) => Some(error.hint()),
            NodeError::Agent(error) => error.hint(),
            NodeError::Log(_) => None,
        }
    }
}

/// Where a node is, as in a ready file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Place {
    /// Node id, 32 hex digits.
    pub id: String,
    /// Its name for people.
    pub name: String,
    /// Where this machine reaches its API: `http://127.0.0.1:PORT`.
    pub api: String,
    /// The Unix socket.
    pub socket: Option<String>,
    /// Where the SDK reads its rules.
    pub state: String,
    /// Where peers reach it.
    pub gossip: String,
    /// Where it answers probes alone: `http://HOST:PORT/metrics`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics: Option<String>,
}

impl Node {
    /// Binds the API, starts the agent, serves.
    ///
    /// # Errors
    /// Any [`NodeError`].
    pub async fn start(config: AgentConfig, api: ApiConfig) -> Result<Node, NodeError> {
        // Bound first: a wrong address is refused before anything is written.
        let bound = Listeners::bind(api).await?;
        let games = config.games.clone();
        let agent = match agent::start(AgentConfig { api: Some(bound.addr()), ..config }).await {
            Ok(agent) => agent,
            Err(error) => {
                bound.discard();
                return Err(error.into());
            }
        };
        let api = ApiServer::start(agent.clone(), bound, agent_page::routes);
        agent::announce_api(agent.store().dir().root(), games.as_deref(), api.url(), api.socket());
        let controller = controller::spawn(agent.clone());
        Ok(Node { agent, api, controller: Some(controller) })
    }

    /// Its agent.
    pub fn agent(&self) -> &AgentHandle {
        &self.agent
    }

    /// Where it is.
    pub fn place(&self) -> Place {
        Place {
            id: self.agent.node().to_string(),
            name: self.agent.name().to_owned(),
            api: self.api.url().to_owned(),
            socket: self.api.socket().map(|path| path.display().to_string()),
            state: self.agent.store().dir().root().display().to_string(),
            gossip: self.gossip().to_string(),
            metrics: self.api.metrics().map(|addr| format!("http://{addr}/metrics")),
        }
    }

    /// Where peers reach it.
    pub fn gossip(&self) -> SocketAddr {
        self.agent.gossip_addr()
    }

    /// Takes over what may change while a node runs: which log lines it writes, what proves that it
    /// belongs here.
    ///
    /// # Errors
    /// [`NodeError::Log`].
    pub async fn reload(&self, log: &str) -> Result<(), NodeError> {
        telemetry::set_filter(log)?;
        self.agent.reload();
        Ok(())
    }

    /// Stops: first what asks, then what answers. Returns when nothing of it runs.
    pub async fn stop(mut self) {
        if let Some(controller) = self.controller.take() {
            controller.stop().await;
        }
        self.api.stop().await;
        self.agent.shutdown().await;
    }
}

/// Writes a ready file whole: whoever sees it sees all of it.
///
/// # Errors
/// When the folder cannot be written.
pub fn write_ready<T: Serialize>(path: &Path, ready: &T) -> std::io::Result<()> {
    let mut text = serde_json::to_vec(ready)?;
    text.push(b'\n');
    let mut draft = path.as_os_str().to_owned();
    draft.push(".draft");
    let draft = Path::new(&draft);
    std::fs::write(draft, text)?;
    std::fs::rename(draft, path)
}

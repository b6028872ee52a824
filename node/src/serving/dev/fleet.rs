//! The fleet of `dev`: its directory, its keys, its coordinator and its nodes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use cairn_agent::agent::{AgentConfig, Limits};
use cairn_api::{ApiConfig, ApiError};
use cairn_client::keys;
use cairn_coordinator::Coordinator;
use cairn_gossip::Address;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::trust::Role;
use cairn_store::KEYS_LIST;
use cairn_trust::directory;
use cairn_types::failure::Failure;

use super::Options;
use super::home::Home;
use super::report::{Report, Step};
use crate::serving::agent::node_failure;
use crate::serving::node::{Node, NodeError};

/// Maximum portable length of a Unix socket path. With a longer `TMPDIR`, nodes run without a socket.
const SOCKET_PATH_BYTES_MAX: usize = 100;

/// The running nodes, with their keys and files.
pub(super) struct Fleet {
    home: Home,
    keys: PathBuf,
    coordinator: Arc<dyn Coordinator>,
    channel: String,
    nodes: Vec<Node>,
}

impl Fleet {
    /// Prepares the directory, keys and coordinator without starting any node.
    pub(super) fn new(options: &Options) -> Result<Fleet, Failure> {
        let home = match &options.state {
            Some(state) => Home::persistent(state, &options.rules)?,
            None => Home::temporary()?,
        };
        let (keys, coordinator) = (home.keys()?, home.coordinator()?);
        Ok(Fleet { home, keys, coordinator, channel: String::new(), nodes: Vec::new() })
    }

    /// Starts the nodes, each seeded with the ones before it.
    pub(super) async fn start(
        &mut self,
        ruleset: &str,
        options: &Options,
        report: &Report,
    ) -> Result<(), Failure> {
        self.channel = format!("{ruleset}/dev");
        report.print(&Step::Keys { dir: &self.keys, persistent: options.state.is_some() });
        let controller = directory::secret(&self.keys, Role::Controller);
        let controller = Arc::new(controller.map_err(|error| keys::to_failure(&error))?);
        let first_api = options.api.or_else(|| self.home.last_api());
        for number in 1..=options.node_count {
            let started = Instant::now();
            let name = format!("node-{number}");
            let home = self.home.node(number);
            let is_first = number == 1;
            let zone = options.zones.iter().cycle().nth(number - 1).cloned();
            let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            let listen = first_api.filter(|_| is_first).unwrap_or(any);
            let state = home.join("state");
            // No node outlives `dev`, so none needs to wait for its former peers. The files may not exist.
            for file in [cairn_agent::agent::PEERS_FILE, cairn_agent::agent::CENSUS_FILE] {
                let _ = std::fs::remove_file(state.join(file));
            }
            let received = directory::read(&state.join(KEYS_LIST)).ok();
            let trust = directory::open_with(&self.keys, received.as_deref())
                .map_err(|error| keys::to_failure(&error))?;
            let (coordinator, channels) = (self.coordinator.clone(), vec![self.channel.clone()]);
            let config = AgentConfig {
                scope: Scope { zone, shard: None },
                controller: Some(controller.clone()),
                seeds: self.nodes.iter().map(|node| Address::from(node.gossip())).collect(),
                // Nodes share the first node's code cache: games load machine code from it, and that node
                // prunes it.
                code_cache: (!is_first).then(|| self.home.node(1).join("state/code")),
                defects: options.defects,
                limits: Limits { drain_timeout: None, ..Limits::default() },
                ..AgentConfig::new(state, name, trust, coordinator, channels)
            };
            std::fs::create_dir_all(&home).map_err(|error| {
                Failure::internal(format!("cannot create {}: {error}", home.display()))
            })?;
            let socket = home.join("api.sock");
            let fits = socket.as_os_str().len() <= SOCKET_PATH_BYTES_MAX;
            let socket = fits.then_some(socket);
            let api = ApiConfig { listen, https: None, socket, metrics: None };
            let node = Node::start(config, api).await.map_err(|error| match error {
                // The agent's hint names a variable that `dev` does not read.
                NodeError::Api(ApiError::Bind { .. }) if listen != any => node_failure(&error)
                    .hint("stop the process that uses the address, or choose another with --api"),
                _ => node_failure(&error),
            })?;
            report.print(&Step::Started { info: &node.info(), took: started.elapsed() });
            self.nodes.push(node);
        }
        self.nodes.first().map_or(Ok(()), |first| self.home.save_api(&first.info().api))
    }

    pub(super) fn coordinator(&self) -> &dyn Coordinator {
        &*self.coordinator
    }

    pub(super) fn channel(&self) -> &str {
        &self.channel
    }

    pub(super) fn keys(&self) -> &Path {
        &self.keys
    }

    /// The nodes, in the order in which they started.
    pub(super) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Resolves to the reason when any node stops unexpectedly.
    pub(super) async fn any_stopped(&self) -> String {
        let stops = self.nodes.iter().map(|node| {
            let agent = node.agent().clone();
            Box::pin(async move { agent.wait_stopped().await.reason })
        });
        futures::future::select_all(stops).await.0
    }

    /// Stops every node and removes the temporary files.
    pub(super) async fn stop(self) -> Result<(), Failure> {
        futures::future::join_all(self.nodes.into_iter().map(Node::stop)).await;
        self.home.close()
    }
}

//! The settings of one agent.

use std::net::SocketAddr;

use anyhow::Result;
use cairn_chaos::proxy::Proxy;
use cairn_harness::Cli;
use tokio::sync::watch;

use super::{Fleet, owned};
use crate::agent::{Agent, Link};

/// The keys and coordinator settings that a host gets.
///
/// `Controller` and `SeedsOnly` get the trust files as they were when the first such host was added,
/// like hosts that start from an image: later key lists reach them only through the fleet.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Role {
    /// The coordinator's settings, and the operator's directory `keys` as the trust directory.
    #[default]
    AllKeys,
    /// The coordinator's settings and `controller.key`, in the trust directory `trust-controller`.
    Controller,
    /// Seeds alone and no signing key, in the trust directory `trust-agent`.
    SeedsOnly,
}

/// An agent to add to a [`Fleet`]. By default, agent N is named and labelled `node-N`.
#[derive(Default)]
#[must_use]
pub struct Node {
    role: Role,
    channels: Vec<String>,
    settings: Vec<String>,
    name: Option<String>,
    trust: Option<String>,
    link: Option<Link>,
    is_unlabelled: bool,
}

impl Node {
    /// An agent that serves `channels` on loopback, behind a proxy.
    pub fn new(role: Role, channels: &[impl AsRef<str>]) -> Node {
        Node { role, channels: owned(channels), ..Node::default() }
    }

    /// Sets further settings, each a `--flag` or `VARIABLE=VALUE`.
    pub fn settings(self, settings: &[&str]) -> Node {
        Node { settings: owned(settings), ..self }
    }

    /// Sets the name of the agent, of its label and of its state directory.
    pub fn name(self, name: &str) -> Node {
        Node { name: Some(name.to_owned()), ..self }
    }

    /// Omits the label, which would add to measured traffic.
    pub fn unlabelled(self) -> Node {
        Node { is_unlabelled: true, ..self }
    }

    /// Replaces the role's trust directory with another one in the fleet's directory.
    pub fn trust(self, directory: &str) -> Node {
        Node { trust: Some(directory.to_owned()), ..self }
    }

    /// Runs the agent through [`Network::enter`](crate::network::Network::enter), without a proxy.
    /// Peers connect to `gossip`; port 0 picks a free port at the first start.
    pub fn on_host(self, enter: Cli, gossip: impl Into<SocketAddr>) -> Node {
        Node { link: Some(Link::Host { enter, gossip: gossip.into() }), ..self }
    }
}

impl Fleet {
    /// Adds an agent without starting it, and returns its number. Its seeds are all earlier agents.
    pub async fn prepare(&mut self, node: Node) -> Result<usize> {
        let index = self.agents.len();
        let name = node.name.unwrap_or_else(|| format!("node-{index}"));
        let (trust, mut arguments) = match node.role {
            Role::AllKeys => ("keys", self.coordinator_arguments(index)),
            Role::Controller => ("trust-controller", self.coordinator_arguments(index)),
            Role::SeedsOnly => ("trust-agent", Vec::new()),
        };
        if node.role != Role::AllKeys {
            self.copy_trust_once("trust-controller", &["cluster.key", "controller.key"])?;
            self.copy_trust_once("trust-agent", &["cluster.key"])?;
        }
        arguments.extend(node.channels.iter().flat_map(|channel| owned(&["--channel", channel])));
        if !node.is_unlabelled {
            arguments.extend(owned(&["--label", &name]));
        }
        // Tests read the logs, so an inherited filter must not apply.
        let mut environment = vec![("RUST_LOG".to_owned(), "info".to_owned())];
        for setting in self.settings.iter().chain(&node.settings) {
            match setting.split_once('=') {
                Some((variable, value)) => environment.push((variable.into(), value.into())),
                None => arguments.push(setting.clone()),
            }
        }
        let link = match node.link {
            Some(link) => link,
            None => Link::Proxy(Proxy::start(None, self.seed.wrapping_add(index as u64)).await?),
        };
        self.agents.push(Agent {
            binary: self.binary.clone(),
            state: self.path(&name),
            trust: self.path(node.trust.as_deref().unwrap_or(trust)),
            name,
            arguments,
            environment,
            seeds: self.agents.iter().map(Agent::gossip).collect(),
            link,
            process: None,
            api: watch::Sender::new(None),
        });
        Ok(index)
    }

    /// Creates a trust directory with the public keys and `secrets`, unless it exists.
    pub fn copy_trust_once(&self, directory: &str, secrets: &[&str]) -> Result<()> {
        let directory = self.path(directory);
        if !directory.exists() {
            std::fs::create_dir(&directory)?;
            for file in ["root.pub", "keys.list"].iter().chain(secrets) {
                std::fs::copy(self.path("keys").join(file), directory.join(file))?;
            }
        }
        Ok(())
    }
}

//! A fleet of agent processes with its keys and its coordinator, in one temporary directory.
//!
//! [`Builder::start`] starts identical agents. For mixed roles, call [`Builder::build`] and then
//! [`Fleet::add`], or [`Fleet::prepare`] with a [`Node`].

mod builder;
mod disks;
mod etcd;
mod lifecycle;
mod node;
mod observe;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use cairn_chaos::proxy::Proxy;
use cairn_harness::Cli;
use tempfile::TempDir;

pub use self::builder::{Builder, memory_directory};
pub use self::node::{Node, Role};
use crate::agent::Agent;
use crate::etcd::EtcdServer;

/// The channel of [`Builder::start`] and [`Fleet::deploy`].
pub const CHANNEL: &str = "treasure_hunt/prod";

/// A fleet. Dropping it kills every process and removes every file.
pub struct Fleet {
    /// The agents, numbered in the order in which they were added.
    pub agents: Vec<Agent>,
    coordinator: Coordinator,
    binary: PathBuf,
    seed: u64,
    settings: Vec<String>,
    timeout: Duration,
    is_quiet: bool,
    directory: TempDir,
}

enum Coordinator {
    /// Agent 0 runs the embedded coordinator. Other controllers follow by gossip: their etcd
    /// endpoint is this reserved port, which never answers.
    Embedded(Proxy),
    Etcd(Box<EtcdServer>),
    /// The arguments that select an etcd which the fleet does not own.
    External(Vec<String>),
}

impl Fleet {
    /// A path in the fleet's directory.
    pub fn path(&self, relative: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(relative)
    }

    /// The current TCP address of an agent's API.
    pub fn api(&self, agent: usize) -> Result<SocketAddr> {
        self.agents[agent].api()
    }

    /// The CLI for subcommands that contact no agent. It runs in the fleet's directory.
    pub fn offline_cli(&self) -> Cli {
        let cli = Cli::new(&self.binary).dir(&self.directory).timeout(self.timeout);
        cli.keys("keys").env("CAIRN_ACTOR", "test")
    }

    /// The CLI with the operator's keys. It is valid until that agent restarts.
    pub fn cli(&self, agent: usize) -> Result<Cli> {
        Ok(self.offline_cli().agent(self.agents[agent].endpoint()?))
    }

    /// Publishes a folder of rules as `version` through agent 0, and makes it live on [`CHANNEL`].
    pub async fn deploy(&self, rules: &Path, version: &str) -> Result<()> {
        let cli = self.cli(0)?;
        cli.arg("publish").arg(rules).ok(&["--version", version]).await?;
        cli.ok(&format!("rollout {version} --channel {CHANNEL} --reason test")).await.map(drop)
    }

    /// The arguments that connect a controller to the coordinator.
    pub fn coordinator_arguments(&self, agent: usize) -> Vec<String> {
        match &self.coordinator {
            Coordinator::Embedded(_) if agent == 0 => owned(&["--embedded"]),
            Coordinator::Embedded(port) => {
                owned(&["--etcd", &format!("http://{}", port.address())])
            }
            Coordinator::Etcd(etcd) => owned(&["--etcd", &etcd.endpoint()]),
            Coordinator::External(arguments) => arguments.clone(),
        }
    }
}

impl Drop for Fleet {
    /// The test runner shows this output only if the test has failed.
    fn drop(&mut self) {
        for agent in self.agents.iter().filter(|_| !self.is_quiet) {
            eprintln!("--- {} ({}):\n{}", agent.name, agent.binary.display(), agent.log_tail());
        }
    }
}

/// The example rule set of the repository.
pub fn example() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/treasure-hunt")
}

/// A rule set with one trigger, and a timer that broadcasts every second.
pub fn small_rules() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("rules")
}

fn owned(words: &[impl AsRef<str>]) -> Vec<String> {
    words.iter().map(|word| word.as_ref().to_owned()).collect()
}

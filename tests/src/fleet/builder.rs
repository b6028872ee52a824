//! The settings of a whole fleet.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use cairn_chaos::proxy::Proxy;
use tempfile::TempDir;

use super::{CHANNEL, Coordinator, Fleet, Node, Role, owned};
use crate::etcd::EtcdServer;

/// Configures a [`Fleet`]. By default, agent 0 runs the embedded coordinator.
#[derive(Default)]
#[must_use]
pub struct Builder {
    binary: PathBuf,
    backend: Backend,
    seed: u64,
    settings: Vec<String>,
    directory: Option<TempDir>,
    timeout: Option<Duration>,
    is_quiet: bool,
}

#[derive(Default)]
enum Backend {
    #[default]
    Embedded,
    Etcd(Vec<String>),
    External(Vec<String>),
}

impl Fleet {
    /// Configures a fleet whose agents and CLI run `binary`.
    pub fn builder(binary: impl Into<PathBuf>) -> Builder {
        Builder { binary: binary.into(), ..Builder::default() }
    }
}

impl Builder {
    /// Gives the fleet its own etcd server, which is started with `arguments`.
    pub fn etcd(self, arguments: &[&str]) -> Builder {
        Builder { backend: Backend::Etcd(owned(arguments)), ..self }
    }

    /// Uses an etcd that the caller runs. Controllers get `arguments`, such as `--etcd URL`.
    pub fn external_etcd(self, arguments: &[&str]) -> Builder {
        Builder { backend: Backend::External(owned(arguments)), ..self }
    }

    /// Seeds the random faults of the proxies.
    pub fn seed(self, seed: u64) -> Builder {
        Builder { seed, ..self }
    }

    /// Applies [`Node::settings`] to every agent.
    pub fn settings(self, settings: &[impl AsRef<str>]) -> Builder {
        Builder { settings: owned(settings), ..self }
    }

    /// Keeps all files in `directory`, and uses the keys and state directories that it has.
    pub fn directory(self, directory: TempDir) -> Builder {
        Builder { directory: Some(directory), ..self }
    }

    /// Replaces [`cairn_harness::TIMEOUT`] for commands and for the `await_*` methods.
    pub fn timeout(self, timeout: Duration) -> Builder {
        Builder { timeout: Some(timeout), ..self }
    }

    /// Prints no logs when the fleet is dropped, for programs whose output is not captured.
    pub fn quiet(self) -> Builder {
        Builder { is_quiet: true, ..self }
    }

    /// Creates the keys and the coordinator, without agents.
    pub async fn build(self) -> Result<Fleet> {
        let Builder { mut binary, backend, seed, settings, directory, timeout, is_quiet } = self;
        // Commands run in the fleet's directory. A bare name is looked up in `PATH`.
        if binary.components().count() > 1 {
            binary = std::path::absolute(binary)?;
        }
        let coordinator = match backend {
            Backend::Embedded => Coordinator::Embedded(Proxy::start(None, seed).await?),
            Backend::Etcd(arguments) => {
                let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
                Coordinator::Etcd(Box::new(EtcdServer::start_with(&arguments).await?))
            }
            Backend::External(arguments) => Coordinator::External(arguments),
        };
        let directory = directory.map_or_else(|| TempDir::with_prefix("cairn-fleet"), Ok)?;
        let (agents, timeout) = (Vec::new(), timeout.unwrap_or(cairn_harness::TIMEOUT));
        let fleet =
            Fleet { agents, coordinator, binary, seed, settings, timeout, is_quiet, directory };
        if !fleet.path("keys").exists() {
            fleet.offline_cli().ok("keys new keys").await?;
        }
        Ok(fleet)
    }

    /// Builds the fleet and starts `count` agents on [`CHANNEL`], without waiting for them to join.
    pub async fn start(self, count: usize) -> Result<Fleet> {
        let mut fleet = self.build().await?;
        for _ in 0..count {
            fleet.prepare(Node::new(Role::AllKeys, &[CHANNEL])).await?;
        }
        fleet.launch_all().await?;
        Ok(fleet)
    }
}

/// Creates a temporary directory, in memory if possible, so that the disk does not skew measurements.
pub fn memory_directory(prefix: &str) -> Result<TempDir> {
    let memory = Path::new("/dev/shm");
    let parent = if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() };
    Ok(TempDir::with_prefix_in(prefix, parent)?)
}

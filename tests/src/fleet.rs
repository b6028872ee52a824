//! A fleet of agent processes on one real etcd or without any, in one temporary directory.

use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_chaos::proxy::Proxy;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::agent::{Agent, Spec};
use crate::etcd::EtcdServer;

/// The channel that fleets follow.
pub const CHANNEL: &str = "treasure_hunt/prod";
/// Long enough for the death of a member to be noticed, twice, on a loaded machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two questions to a process that cannot be waited for otherwise.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// A fleet. Dropping it ends every process and removes every file.
pub struct Fleet<E = EtcdServer> {
    /// The agents.
    pub agents: Vec<Agent>,
    /// Their coordinator.
    pub etcd: E,
    /// The binary under test.
    pub binary: PathBuf,
    directory: TempDir,
}

impl Fleet {
    /// Makes keys, starts etcd and `count` agents, each behind a proxy seeded from `seed` and with its name
    /// as its label.
    ///
    /// # Errors
    /// The first thing that did not start, with its log.
    pub async fn start(
        binary: &Path,
        count: usize,
        seed: u64,
        environment: &[(&str, &str)],
    ) -> Result<Fleet> {
        let etcd = EtcdServer::start().await?;
        let endpoints = etcd.endpoint();
        Fleet::start_at(binary, count, seed, environment, etcd, &endpoints).await
    }

    /// Like [`Fleet::start`], on an etcd that runs. `endpoints` are those of all its members.
    ///
    /// # Errors
    /// As there.
    pub async fn start_at(
        binary: &Path,
        count: usize,
        seed: u64,
        environment: &[(&str, &str)],
        etcd: EtcdServer,
        endpoints: &str,
    ) -> Result<Fleet> {
        let coordinator = |_| vec!["--etcd".to_owned(), endpoints.to_owned()];
        Fleet::start_agents(binary, count, seed, environment, etcd, coordinator).await
    }
}

/// A loopback port at which etcd never answers, held so that no other test's server takes it.
pub struct NoEtcd {
    _port: Proxy,
}

impl Fleet<NoEtcd> {
    /// Like [`Fleet::start`], without an etcd server. The first agent runs the embedded coordinator.
    /// There may be only one of those, so the others run as during an etcd outage and follow by gossip.
    ///
    /// # Errors
    /// The first thing that did not start, with its log.
    pub async fn start_embedded(
        binary: &Path,
        count: usize,
        seed: u64,
        environment: &[(&str, &str)],
    ) -> Result<Fleet<NoEtcd>> {
        let port = Proxy::start(None, seed).await?;
        let endpoint = format!("http://{}", port.address());
        let coordinator = |index| match index {
            0 => vec!["--embedded".to_owned()],
            _ => vec!["--etcd".to_owned(), endpoint.clone()],
        };
        let etcd = NoEtcd { _port: port };
        Fleet::start_agents(binary, count, seed, environment, etcd, coordinator).await
    }
}

impl<E> Fleet<E> {
    /// `coordinator` returns the arguments that select the coordinator of the agent with an index.
    async fn start_agents(
        binary: &Path,
        count: usize,
        seed: u64,
        environment: &[(&str, &str)],
        etcd: E,
        coordinator: impl Fn(usize) -> Vec<String>,
    ) -> Result<Fleet<E>> {
        let directory = tempfile::Builder::new().prefix("cairn-fleet").tempdir()?;
        let trust = directory.path().join("trust");
        let made = Command::new(binary).args(["keys", "new"]).arg(&trust).output().await?;
        if !made.status.success() {
            bail!("cairn keys new: {}", String::from_utf8_lossy(&made.stderr));
        }
        let mut agents = Vec::new();
        for index in 0..count {
            let name = format!("node-{index}");
            let label = [("CAIRN_LABELS", name.as_str())];
            let environment = label.iter().chain(environment);
            let environment = environment.map(|(k, v)| ((*k).into(), (*v).into())).collect();
            let spec = Spec {
                binary: binary.to_owned(),
                state: directory.path().join(&name),
                name,
                trust: trust.clone(),
                seeds: Vec::new(),
                coordinator: coordinator(index),
                channels: vec![CHANNEL.to_owned()],
                environment,
            };
            agents.push(Agent::prepare(spec, seed.wrapping_add(index as u64)).await?);
        }
        let seeds: Vec<_> = agents.iter().map(Agent::gossip).collect();
        for agent in &mut agents {
            let own = agent.gossip();
            agent.seed_with(seeds.iter().copied().filter(|seed| *seed != own).take(3).collect());
            agent.start().await?;
        }
        Ok(Fleet { agents, etcd, binary: binary.to_owned(), directory })
    }

    /// The directory that everything is in.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Runs a verb of the command line against agent `index` with the operator's keys.
    ///
    /// # Errors
    /// When the process cannot be started; its own failure is in the output.
    pub async fn cairn(&self, index: usize, arguments: &[&str]) -> Result<Output> {
        let output = Command::new(&self.binary)
            .args(arguments)
            .env("CAIRN_ADDR", format!("http://{}", self.agents[index].api()?))
            .env("CAIRN_KEYS", self.directory.path().join("trust"))
            .kill_on_drop(true)
            .output()
            .await?;
        Ok(output)
    }

    /// Like [`Fleet::cairn`], and must exit with 0.
    ///
    /// # Errors
    /// Both streams of a failed run.
    pub async fn cairn_ok(&self, index: usize, arguments: &[&str]) -> Result<String> {
        let output = self.cairn(index, arguments).await?;
        if !output.status.success() {
            bail!(
                "cairn {} ended with {}:\n{}{}",
                arguments.join(" "),
                output.status,
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr)
            );
        }
        String::from_utf8(output.stdout).context("the command's output")
    }

    /// Waits until the status of every agent that runs fulfils `wanted`, which is told their statuses.
    ///
    /// # Errors
    /// After a minute, with what was seen last.
    pub async fn until(
        &self,
        what: &str,
        wanted: impl Fn(&[(usize, Value)]) -> bool,
    ) -> Result<()> {
        let mut statuses = Vec::new();
        let reached = async {
            loop {
                statuses.clear();
                for (index, agent) in self.agents.iter().enumerate() {
                    if agent.process().is_some() {
                        statuses.push((index, agent.status().await?));
                    }
                }
                if wanted(&statuses) {
                    return anyhow::Ok(());
                }
                sleep(ASK_AGAIN).await;
            }
        };
        match timeout(PATIENCE, reached).await {
            Ok(reached) => reached,
            Err(_) => {
                let seen = statuses.iter().map(|(index, status)| {
                    format!(
                        "{index}: {} {}",
                        status["coordinator"], status["channels"][0]["active"]
                    )
                });
                bail!("not in time: {what}\n{}", seen.collect::<Vec<_>>().join("\n"))
            }
        }
    }

    /// Publishes a rule set folder as `version` and makes it live on the whole channel.
    ///
    /// # Errors
    /// What the command line said.
    pub async fn release(&self, rules: &Path, version: &str) -> Result<()> {
        let rules = rules.to_str().context("a path in UTF-8")?;
        self.cairn_ok(0, &["publish", rules, "--version", version]).await?;
        self.cairn_ok(0, &["rollout", version, "--channel", CHANNEL, "--reason", "test"]).await?;
        Ok(())
    }
}

/// The example rule set of the repository.
#[must_use]
pub fn example() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/treasure-hunt")
}

//! A scenario's fleet and its fault injection: one agent per host, and etcd on an extra host.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::http::Endpoint;
use cairn_harness::signal::{self, Signal};
use cairn_harness::{Cli, Process};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::agent::Agent;
use crate::check::{items, until};
use crate::fleet::{self, CHANNEL, Node, Role, memory_directory};
use crate::network::{Network, sent_bytes};
use crate::rules::Rules;

/// The port of every agent, each on its own host.
const GOSSIP_PORT: u16 = 7_601;
/// Mount options for a disk that will be filled. It fits little more than a state directory.
const SMALL_DISK: &str = "size=64m,mode=0700";
/// Chunk size for filling a disk.
const FILL_BYTES: usize = 1024 * 1024;
/// Response timeout, long enough that only a bug reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A running fleet. Dropping it ends every process and removes every file.
pub struct Fleet {
    _etcd: Process,
    inner: fleet::Fleet,
    /// The hosts whose state directory is a mounted disk.
    small_disks: BTreeSet<u8>,
    /// Host and log tail of each agent that had already crashed when it was due to be killed.
    crashed: Vec<(u8, String)>,
    network: Network,
    /// The rules of the first version.
    pub rules: Rules,
}

impl Fleet {
    /// Starts `count` agents. The hosts in `small_disks` get a disk that can be filled.
    pub async fn start(binary: &Path, count: u8, small_disks: &BTreeSet<u8>) -> Result<Fleet> {
        let network = Network::new(count + 1).context("create the hosts (needs root)")?;
        let directory = memory_directory("cairn-chaos")?;
        let rules = Rules::idle(directory.path().join("rules"))?;
        let (_etcd, endpoint) = network.spawn_etcd(count + 1, directory.path())?;
        let builder = fleet::Fleet::builder(binary).external_etcd(&["--etcd", &endpoint]).quiet();
        // A scenario decides how long its rollouts take.
        let builder = builder.timeout(Duration::MAX).settings(&inherited_settings());
        let inner = builder.directory(directory).build().await?;
        let mut fleet = Fleet {
            _etcd,
            inner,
            small_disks: BTreeSet::new(),
            crashed: Vec::new(),
            network,
            rules,
        };
        for host in 0..count {
            // Run agents at low priority. Otherwise this process, which simulates all games, would get one
            // agent's CPU share and publish only a tenth of the scenario's events.
            let enter = fleet.network.enter(Some(host + 1)).args("nice -n 19");
            let gossip = (fleet.network.address(host + 1), GOSSIP_PORT);
            let node = Node::new(Role::AllKeys, &[CHANNEL]).name(&format!("host-{host}"));
            fleet.inner.prepare(node.unlabelled().on_host(enter, gossip)).await?;
            if small_disks.contains(&host) {
                fleet.small_disks.insert(host);
                let state = fleet.agent(host).state();
                std::fs::create_dir(state)?;
                let mount =
                    Cli::new("mount").args(&["-t", "tmpfs", "-o", SMALL_DISK, "cairn-chaos"]);
                mount.ok(&[state]).await.context("mount a small disk")?;
            }
        }
        fleet.inner.launch_all().await?;
        Ok(fleet)
    }

    /// Returns the number of agent hosts.
    #[must_use]
    pub fn count(&self) -> u8 {
        u8::try_from(self.inner.agents.len()).unwrap_or(u8::MAX)
    }

    /// Watches an agent's API endpoint across restarts.
    #[must_use]
    pub fn api_watch(&self, host: u8) -> watch::Receiver<Option<Endpoint>> {
        self.agent(host).api_watch()
    }

    /// The CLI with the operator's keys at one host. It stays valid when the agent restarts.
    pub fn operator(&self, host: u8) -> Cli {
        self.inner.offline_cli().agent(Endpoint::Unix(self.agent(host).socket()))
    }

    pub async fn status(&self, host: u8) -> Result<Value> {
        self.get(host, "/v1/status").await
    }

    /// Sends a GET request that must succeed.
    pub async fn get(&self, host: u8, path: &str) -> Result<Value> {
        timeout(TIMEOUT, self.agent(host).get(path)).await.context("timed out")?
    }

    /// Waits until no running agent lists one of the `killed` hosts as alive.
    pub(super) async fn await_detection(&self, killed: &BTreeSet<u8>) -> Result<()> {
        let is_undetected = |member: &Value| {
            member["alive"] == true
                && killed.iter().any(|host| member["name"] == format!("host-{host}"))
        };
        let mut pending: Vec<_> = self.inner.running().collect();
        until(&format!("hosts {killed:?} are declared down"), async || {
            while let Some(&agent) = pending.last()
                && !items(&self.inner.status(agent).await?["members"]).iter().any(is_undetected)
            {
                pending.pop();
            }
            Ok(pending.is_empty())
        })
        .await
    }

    /// Returns the total bytes sent by the hosts to each other and to etcd. Fails if an agent has crashed.
    pub fn sent_bytes(&self) -> Result<u64> {
        let running = self.inner.agents.iter().filter_map(Agent::process);
        running.map(|process| sent_bytes(process, "eth0")).sum()
    }

    /// Returns the host and log tail of every agent that exited unexpectedly during the run.
    pub fn crashes(&mut self) -> Vec<(u8, String)> {
        let current: Vec<_> =
            (0..self.count()).filter_map(|host| self.crash_report(host)).collect();
        [std::mem::take(&mut self.crashed), current].concat()
    }

    fn crash_report(&mut self, host: u8) -> Option<(u8, String)> {
        let agent = &mut self.inner.agents[usize::from(host)];
        Some((host, format!("exited with {}\n{}", agent.crash_status()?, agent.log_tail())))
    }

    /// Starts an agent unless it is already running.
    pub async fn start_agent(&mut self, host: u8) -> Result<()> {
        let agent = &mut self.inner.agents[usize::from(host)];
        if agent.process().is_some() {
            return Ok(());
        }
        agent.start().await.with_context(|| format!("start host {host}"))
    }

    /// Kills an agent with SIGKILL.
    pub async fn kill_agent(&mut self, host: u8) -> Result<()> {
        let crash = self.crash_report(host);
        self.crashed.extend(crash);
        let agent = &mut self.inner.agents[usize::from(host)];
        if agent.process().is_none() {
            return Ok(());
        }
        agent.kill().await.with_context(|| format!("kill host {host}"))
    }

    /// Kills an agent and empties its state directory.
    pub async fn wipe(&mut self, host: u8) -> Result<()> {
        self.kill_agent(host).await?;
        let state = self.agent(host).state();
        for entry in std::fs::read_dir(state)? {
            let path = entry?.path();
            match path.is_dir() {
                true => std::fs::remove_dir_all(path)?,
                false => std::fs::remove_file(path)?,
            }
        }
        Ok(())
    }

    pub async fn set_suspended(&self, host: u8, is_suspended: bool) -> Result<()> {
        // The agent may have been killed in the meantime.
        let Some(process) = self.agent(host).process() else { return Ok(()) };
        let signal = if is_suspended { Signal::STOP } else { Signal::CONT };
        signal::send(process, signal).with_context(|| format!("send {signal:?} to host {host}"))
    }

    /// Fills a host's disk, or frees the space again. The host must have a small disk.
    pub fn set_disk_full(&self, host: u8, is_full: bool) -> Result<()> {
        let file = self.agent(host).state().join("filler");
        if !is_full {
            return match std::fs::remove_file(&file) {
                // The host was replaced in the meantime.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                removed => removed.with_context(|| file.display().to_string()),
            };
        }
        ensure!(self.small_disks.contains(&host), "host {host} has no small disk");
        let (mut file, chunk) = (std::fs::File::create(&file)?, vec![1; FILL_BYTES]);
        while file.write_all(&chunk).is_ok() {}
        Ok(())
    }

    /// Drops the packets from each host, including etcd's, to the hosts that `blocked` returns for it.
    pub fn block_traffic(&self, blocked: impl Fn(u8) -> BTreeSet<u8>) -> Result<()> {
        // `Network` numbers hosts from 1.
        for host in 0..=self.count() {
            let blocked = blocked(host).into_iter().map(|other| other + 1).collect();
            self.network.block_traffic(host + 1, &blocked)?;
        }
        Ok(())
    }

    /// Closes all connections of a host, and returns their number.
    pub fn close_connections(&self, host: u8) -> Result<usize> {
        self.network.close_connections(host + 1)
    }

    pub(super) fn agent(&self, host: u8) -> &Agent {
        &self.inner.agents[usize::from(host)]
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        // Kill all agents before waiting for any: the survivors would compete with each exit for the CPU.
        for agent in &self.inner.agents {
            let _ = agent.process.as_ref().map(|process| process.signal(Signal::KILL));
        }
        for &host in &self.small_disks {
            // Unmount lazily, as the agent may still be exiting. A new process group ignores Ctrl-C.
            let mut unmount = std::process::Command::new("umount");
            let _ = unmount.arg("--lazy").arg(self.agent(host).state()).process_group(0).status();
        }
    }
}

/// The agent settings in the environment of `cairn-chaos`, which apply to every agent.
fn inherited_settings() -> Vec<String> {
    let all =
        std::env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display()));
    all.filter(|setting| setting.starts_with("CAIRN_") || setting.starts_with("RUST_LOG="))
        .collect()
}

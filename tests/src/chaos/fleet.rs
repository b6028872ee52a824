//! The fleet of a scenario: an agent on each host, an etcd on one more, and what can happen to them.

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
/// The disk of a host that will be full: it holds a state directory and little more.
const SMALL_DISK: &str = "size=64m,mode=0700";
/// Written at once to fill one.
const FILL_BYTES: usize = 1024 * 1024;
/// For a response: long enough that only a bug runs into it.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two questions to what cannot be waited for otherwise.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(100);

/// A running fleet. Dropping it ends every process and removes every file.
pub struct Fleet {
    _etcd: Process,
    inner: fleet::Fleet,
    /// The hosts whose state directory is a mounted disk.
    small_disks: BTreeSet<u8>,
    /// Agents that had ended by themselves when they were to be killed, and the end of what they said.
    broken: Vec<(u8, String)>,
    network: Network,
    /// The rules of the first version.
    pub rules: Rules,
}

impl Fleet {
    /// Starts `count` agents. Those of `small_disks` have a disk that can be filled.
    ///
    /// # Errors
    /// The first thing that did not start, with its log.
    pub async fn start(binary: &Path, count: u8, small_disks: &BTreeSet<u8>) -> Result<Fleet> {
        let network = Network::new(count + 1).context("make the hosts, which only root can")?;
        let directory = memory_directory("cairn-chaos")?;
        let rules = Rules::at_rest(directory.path().join("rules"))?;
        let (_etcd, endpoint) = network.spawn_etcd(count + 1, directory.path())?;
        let builder = fleet::Fleet::builder(binary).external_etcd(&["--etcd", &endpoint]).quiet();
        // A scenario decides how long its rollouts take.
        let builder = builder.timeout(Duration::MAX).settings(&inherited_settings());
        let inner = builder.directory(directory).build().await?;
        let mut fleet = Fleet {
            _etcd,
            inner,
            small_disks: BTreeSet::new(),
            broken: Vec::new(),
            network,
            rules,
        };
        for number in 0..count {
            // This process plays the games of all hosts. With the CPU share of one agent, it would
            // publish a tenth of the scenario's events.
            let enter = fleet.network.enter(Some(number + 1)).args("nice -n 19");
            let gossip = (fleet.network.address(number + 1), GOSSIP_PORT);
            let node = Node::new(Role::AllKeys, &[CHANNEL]).name(&format!("host-{number}"));
            fleet.inner.prepare(node.unlabelled().on_host(enter, gossip)).await?;
            if small_disks.contains(&number) {
                fleet.small_disks.insert(number);
                let state = fleet.agent(number).state();
                std::fs::create_dir(state)?;
                let mount =
                    Cli::new("mount").args(&["-t", "tmpfs", "-o", SMALL_DISK, "cairn-chaos"]);
                mount.ok(&[state]).await.context("mount a small disk")?;
            }
        }
        fleet.inner.launch_all().await?;
        Ok(fleet)
    }

    /// How many hosts there are.
    #[must_use]
    pub fn count(&self) -> u8 {
        u8::try_from(self.inner.agents.len()).unwrap_or(u8::MAX)
    }

    /// Where the API of an agent is, each time it comes or goes.
    #[must_use]
    pub fn api_watch(&self, number: u8) -> watch::Receiver<Option<Endpoint>> {
        self.agent(number).api_watch()
    }

    /// The CLI with the operator's keys at one host. It stays valid when the agent restarts.
    pub fn operator(&self, number: u8) -> Cli {
        self.inner.offline_cli().agent(Endpoint::Unix(self.agent(number).socket()))
    }

    /// `GET /v1/status` of an agent.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn status(&self, number: u8) -> Result<Value> {
        self.get(number, "/v1/status").await
    }

    /// An agent's response to `GET path`.
    ///
    /// # Errors
    /// It does not answer, or answers with an error.
    pub async fn get(&self, number: u8, path: &str) -> Result<Value> {
        timeout(PATIENCE, self.agent(number).get(path)).await.context("no answer")?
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

    /// All bytes that the hosts have sent to each other and to etcd.
    ///
    /// # Errors
    /// An agent has ended.
    pub fn sent_bytes(&self) -> Result<u64> {
        let running = self.inner.agents.iter().filter_map(Agent::process);
        running.map(|process| sent_bytes(process, "eth0")).sum()
    }

    /// Agents that ended by themselves at any time, and the end of what they said.
    pub fn ended(&mut self) -> Vec<(u8, String)> {
        let ended: Vec<_> = (0..self.count()).filter_map(|number| self.has_ended(number)).collect();
        [std::mem::take(&mut self.broken), ended].concat()
    }

    fn has_ended(&mut self, number: u8) -> Option<(u8, String)> {
        let agent = &mut self.inner.agents[usize::from(number)];
        Some((number, format!("it ended with {}\n{}", agent.crashed()?, agent.log_tail())))
    }

    /// Starts an agent, again or for the first time, unless it runs already.
    ///
    /// # Errors
    /// It ended instead, with the end of its log.
    pub async fn start_agent(&mut self, number: u8) -> Result<()> {
        let agent = &mut self.inner.agents[usize::from(number)];
        if agent.process().is_some() {
            return Ok(());
        }
        agent.start().await.with_context(|| format!("start host {number}"))
    }

    /// kill -9.
    ///
    /// # Errors
    /// It does not end.
    pub async fn kill_agent(&mut self, number: u8) -> Result<()> {
        let ended = self.has_ended(number);
        self.broken.extend(ended);
        let agent = &mut self.inner.agents[usize::from(number)];
        if agent.process().is_none() {
            return Ok(());
        }
        agent.kill().await.with_context(|| format!("kill host {number}"))
    }

    /// Ends an agent and throws away all that its host had.
    ///
    /// # Errors
    /// It does not end, or a file cannot be removed.
    pub async fn wipe(&mut self, number: u8) -> Result<()> {
        self.kill_agent(number).await?;
        let state = self.agent(number).state();
        for entry in std::fs::read_dir(state)? {
            let path = entry?.path();
            match path.is_dir() {
                true => std::fs::remove_dir_all(path)?,
                false => std::fs::remove_file(path)?,
            }
        }
        Ok(())
    }

    /// Freezes an agent, or lets it go on.
    ///
    /// # Errors
    /// It does not run.
    pub async fn freeze(&self, number: u8, is_frozen: bool) -> Result<()> {
        // Killed in the meantime.
        let Some(process) = self.agent(number).process() else { return Ok(()) };
        let signal = if is_frozen { Signal::STOP } else { Signal::CONT };
        signal::send(process, signal).with_context(|| format!("send {signal:?} to host {number}"))
    }

    /// Fills the disk of a host, or makes room again.
    ///
    /// # Errors
    /// The host has no small disk, or the file cannot be made or removed.
    pub fn fill(&self, number: u8, is_full: bool) -> Result<()> {
        let file = self.agent(number).state().join("somebody-elses-file");
        if !is_full {
            return match std::fs::remove_file(&file) {
                // The host was replaced in the meantime.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                removed => removed.with_context(|| file.display().to_string()),
            };
        }
        ensure!(self.small_disks.contains(&number), "host {number} has no small disk");
        let (mut file, some) = (std::fs::File::create(&file)?, vec![1; FILL_BYTES]);
        while file.write_all(&some).is_ok() {}
        Ok(())
    }

    /// Says for each host whose words it loses: `lost` gives the others, the coordinator's included.
    ///
    /// # Errors
    /// What `ip` says.
    pub fn hear(&self, lost: impl Fn(u8) -> BTreeSet<u8>) -> Result<()> {
        // The network counts from 1.
        for number in 0..=self.count() {
            let lost = lost(number).into_iter().map(|other| other + 1).collect();
            self.network.hear(number + 1, &lost)?;
        }
        Ok(())
    }

    /// Ends all connections of a host.
    ///
    /// # Errors
    /// What `ss` says.
    pub fn cut(&self, number: u8) -> Result<usize> {
        self.network.cut(number + 1)
    }

    pub(super) fn agent(&self, number: u8) -> &Agent {
        &self.inner.agents[usize::from(number)]
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        // Kill all agents before waiting for any: the survivors would compete with each exit for the CPU.
        for agent in &self.inner.agents {
            let _ = agent.process.as_ref().map(|process| process.signal(Signal::KILL));
        }
        for &number in &self.small_disks {
            // Lazily: the agent may take a moment to end. A second Ctrl-C must not reach it.
            let mut unmount = std::process::Command::new("umount");
            let _ = unmount.arg("--lazy").arg(self.agent(number).state()).process_group(0).status();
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

//! The fleet of a scenario: an agent on each host, an etcd on one more, and what can happen to them.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::signal::{self, Signal};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::etcd;
use crate::fleet::CHANNEL;
use crate::http::{self, Endpoint};
use crate::launch::launch;
use crate::network::{Network, sent_bytes};
use crate::operator::Operator;
use crate::rules::Rules;

/// The port of every agent, each on its own host.
const GOSSIP_PORT: u16 = 7_601;
/// How many others an agent is told of.
const SEEDS: u8 = 3;
/// The disk of a host that will be full: it holds a state directory and little more.
const SMALL_DISK: &str = "size=64m,mode=0700";
/// Written at once to fill one.
const FILL_BYTES: usize = 1024 * 1024;
/// For a start or an answer: long enough that only a bug runs into it.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two questions to what cannot be waited for otherwise.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(100);

/// A running fleet. Dropping it ends every process and removes every file.
pub struct Fleet {
    /// By number, from 0.
    hosts: Vec<Host>,
    /// Agents that had ended by themselves when they were to be killed, and the end of what they said.
    broken: Vec<(u8, String)>,
    _etcd: Child,
    network: Network,
    coordinator: String,
    binary: PathBuf,
    /// The rules of the first version.
    pub rules: Rules,
    directory: TempDir,
}

struct Host {
    agent: Option<Child>,
    api: watch::Sender<Option<Endpoint>>,
    /// Whether its state lies on a disk of its own.
    has_disk: bool,
}

impl Fleet {
    /// Starts `count` agents. Those of `small_disks` have a disk that can be filled.
    ///
    /// # Errors
    /// The first thing that did not start, with its log.
    pub async fn start(binary: &Path, count: u8, small_disks: &BTreeSet<u8>) -> Result<Fleet> {
        let network = Network::new(count + 1).context("make the hosts, which only root can")?;
        let memory_disk = Path::new("/dev/shm");
        let on = if memory_disk.is_dir() { memory_disk.to_owned() } else { std::env::temp_dir() };
        let directory = tempfile::Builder::new().prefix("cairn-chaos").tempdir_in(on)?;
        let keys = directory.path().join("keys");
        let made = Command::new(binary).args(["keys", "new"]).arg(&keys).output().await?;
        let said = String::from_utf8_lossy(&made.stderr);
        ensure!(made.status.success(), "{} keys new: {said}", binary.display());
        let rules = Rules::at_rest(directory.path().join("rules"))?;
        let coordinator = format!("http://{}:2379", network.address(count + 1));
        let mut fleet = Fleet {
            hosts: Vec::new(),
            broken: Vec::new(),
            _etcd: start_etcd(&network, count + 1, &coordinator, directory.path())?,
            network,
            coordinator,
            binary: binary.to_owned(),
            rules,
            directory,
        };
        for number in 0..count {
            let has_disk = small_disks.contains(&number);
            fleet.hosts.push(Host { agent: None, api: watch::Sender::new(None), has_disk });
            if has_disk {
                let state = fleet.file(number, "state");
                std::fs::create_dir(&state)?;
                let mut mount = Command::new("mount");
                mount.args(["-t", "tmpfs", "-o", SMALL_DISK, "cairn-chaos"]).arg(&state);
                ensure!(mount.status().await?.success(), "mount a small disk");
            }
            fleet.start_agent(number).await?;
        }
        Ok(fleet)
    }

    /// How many hosts there are.
    #[must_use]
    pub fn count(&self) -> u8 {
        u8::try_from(self.hosts.len()).unwrap_or(u8::MAX)
    }

    /// Where the API of an agent is, each time it comes or goes.
    #[must_use]
    pub fn api_watch(&self, number: u8) -> watch::Receiver<Option<Endpoint>> {
        self.hosts[usize::from(number)].api.subscribe()
    }

    /// Somebody with the keys at one of the hosts.
    #[must_use]
    pub fn operator(&self, number: u8) -> Operator {
        let (binary, keys) = (self.binary.clone(), self.directory.path().join("keys"));
        Operator { binary, keys, agent: self.socket(number).into() }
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
        let answer = http::send(self.socket(number), "GET", path, &[], "");
        timeout(PATIENCE, answer).await.context("no answer")??.ok()
    }

    /// Waits until no running agent lists one of the `killed` hosts as alive.
    pub(super) async fn await_detection(&self, killed: &BTreeSet<u8>) -> Result<()> {
        let is_undetected = |member: &Value| {
            member["alive"] == true
                && killed.iter().any(|host| member["name"] == format!("host-{host}"))
        };
        let detected = async {
            for (number, _) in (0..).zip(&self.hosts).filter(|(_, host)| host.agent.is_some()) {
                while let Some(members) = self.status(number).await?["members"].as_array()
                    && members.iter().any(is_undetected)
                {
                    sleep(ASK_AGAIN).await;
                }
            }
            Ok(())
        };
        let late = || format!("hosts {killed:?} are not declared down after {PATIENCE:?}");
        timeout(PATIENCE, detected).await.with_context(late)?
    }

    /// All bytes that the hosts have sent to each other and to etcd.
    ///
    /// # Errors
    /// An agent has ended.
    pub fn sent_bytes(&self) -> Result<u64> {
        let running = self.hosts.iter().filter_map(|host| host.agent.as_ref()?.id());
        running.map(|process| sent_bytes(process, "eth0")).sum()
    }

    /// Agents that ended by themselves at any time, and the end of what they said.
    pub fn ended(&mut self) -> Vec<(u8, String)> {
        let ended: Vec<_> = (0..self.count()).filter_map(|number| self.has_ended(number)).collect();
        [std::mem::take(&mut self.broken), ended].concat()
    }

    fn has_ended(&mut self, number: u8) -> Option<(u8, String)> {
        let agent = self.hosts[usize::from(number)].agent.as_mut()?;
        let status = agent.try_wait().ok()??;
        Some((number, format!("it ended with {status}\n{}", self.log_tail(number))))
    }

    /// Starts an agent, again or for the first time, unless it runs already.
    ///
    /// # Errors
    /// It ended instead, with the end of its log.
    pub async fn start_agent(&mut self, number: u8) -> Result<()> {
        if self.hosts[usize::from(number)].agent.is_some() {
            return Ok(());
        }
        let (ready, socket) = (self.file(number, "ready"), self.socket(number));
        let _ = std::fs::remove_file(&ready);
        let log =
            std::fs::File::options().create(true).append(true).open(self.file(number, "log"))?;
        // This process plays the games of all hosts: with the share of one agent it would publish a tenth of
        // what the scenario says.
        let mut command = self.network.run(Some(number + 1), Path::new("nice"));
        command
            .args(["-n", "19"])
            .arg(&self.binary)
            .args(["agent", "--channel", CHANNEL, "--etcd", &self.coordinator])
            .args(["--gossip", &format!("0.0.0.0:{GOSSIP_PORT}"), "--api", "127.0.0.1:7600"])
            .args(["--name", &format!("host-{number}")])
            .arg("--state")
            .arg(self.file(number, "state"))
            .arg("--trust")
            .arg(self.directory.path().join("keys"))
            .arg("--socket")
            .arg(&socket)
            .arg("--ready-file")
            .arg(&ready)
            .stdin(Stdio::null())
            .stderr(log);
        for seed in (0..SEEDS).filter(|seed| *seed != number) {
            let address = self.network.address(seed + 1);
            command.args(["--seed", &format!("{address}:{GOSSIP_PORT}")]);
        }
        let agent = timeout(PATIENCE, launch(&mut command, |_| ready.is_file())).await;
        let agent = agent.context("it does not become ready").flatten();
        let agent = agent.with_context(|| format!("host {number}:\n{}", self.log_tail(number)))?;
        let host = &mut self.hosts[usize::from(number)];
        host.agent = Some(agent);
        host.api.send_replace(Some(socket.into()));
        Ok(())
    }

    /// kill -9.
    ///
    /// # Errors
    /// It does not end.
    pub async fn kill_agent(&mut self, number: u8) -> Result<()> {
        let ended = self.has_ended(number);
        let host = &mut self.hosts[usize::from(number)];
        host.api.send_replace(None);
        let Some(mut agent) = host.agent.take() else { return Ok(()) };
        if ended.is_some() {
            self.broken.extend(ended);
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
        let state = self.file(number, "state");
        for entry in std::fs::read_dir(&state)? {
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
        let agent = self.hosts[usize::from(number)].agent.as_ref();
        // Killed in the meantime.
        let Some(process) = agent.and_then(Child::id) else { return Ok(()) };
        let signal = if is_frozen { Signal::STOP } else { Signal::CONT };
        signal::send(process, signal).with_context(|| format!("send {signal:?} to host {number}"))
    }

    /// Fills the disk of a host, or makes room again.
    ///
    /// # Errors
    /// The host has no small disk, or the file cannot be made or removed.
    pub fn fill(&self, number: u8, is_full: bool) -> Result<()> {
        let file = self.file(number, "state").join("somebody-elses-file");
        if !is_full {
            return match std::fs::remove_file(&file) {
                // The host was replaced in the meantime.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                removed => removed.with_context(|| file.display().to_string()),
            };
        }
        ensure!(self.hosts[usize::from(number)].has_disk, "host {number} has no small disk");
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

    /// The last lines of an agent's log.
    #[must_use]
    pub fn log_tail(&self, number: u8) -> String {
        let text = std::fs::read(self.file(number, "log")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }

    fn socket(&self, number: u8) -> PathBuf {
        self.file(number, "sock")
    }

    fn file(&self, number: u8, ending: &str) -> PathBuf {
        self.directory.path().join(format!("{number}.{ending}"))
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for number in 0..self.count() {
            let host = &mut self.hosts[usize::from(number)];
            // A frozen one dies as well; one that ended already is as good.
            let _ = host.agent.as_mut().map(Child::start_kill);
            if host.has_disk {
                let state = self.file(number, "state");
                // Lazily: the agent may take a moment to end. A second Ctrl-C must not reach it.
                let mut unmount = std::process::Command::new("umount");
                let _ = unmount.arg("--lazy").arg(state).process_group(0).status();
            }
        }
    }
}

fn start_etcd(network: &Network, host: u8, client: &str, directory: &Path) -> Result<Child> {
    let log = std::fs::File::create(directory.join("etcd.log"))?;
    let mut command = network.run(Some(host), &etcd::program()?);
    command
        .args(["--listen-client-urls", client, "--advertise-client-urls", client])
        .arg("--data-dir")
        .arg(directory.join("etcd"))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    Ok(command.spawn()?)
}

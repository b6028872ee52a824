//! One agent process behind a proxy, with a state directory that survives kill -9.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_chaos::proxy::Proxy;
use cairn_harness::signal::{self, Signal};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::http::{self, Endpoint};
use crate::launch::launch;

/// Long enough that only a bug runs into it.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How to start an agent.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The binary.
    pub binary: PathBuf,
    /// Its name, unique in the fleet.
    pub name: String,
    /// Its state directory.
    pub state: PathBuf,
    /// Its trust directory.
    pub trust: PathBuf,
    /// Gossip addresses of some of its peers (their proxies).
    pub seeds: Vec<SocketAddr>,
    /// Arguments that choose the coordinator, for example `--etcd URL`.
    pub coordinator: Vec<String>,
    /// Channels to follow.
    pub channels: Vec<String>,
    /// Environment beside the inherited one.
    pub environment: Vec<(String, String)>,
}

/// An agent process, and the proxy that its peers reach it through.
#[derive(Debug)]
pub struct Agent {
    spec: Spec,
    proxy: Proxy,
    child: Option<Child>,
    api: watch::Sender<Option<Endpoint>>,
    starts: u32,
}

impl Agent {
    /// Prepares an agent: its proxy listens, the process is not started yet.
    ///
    /// # Errors
    /// When no loopback port can be bound.
    pub async fn prepare(spec: Spec, seed: u64) -> Result<Agent> {
        let proxy = Proxy::start(None, seed).await?;
        Ok(Agent { spec, proxy, child: None, api: watch::Sender::new(None), starts: 0 })
    }

    /// The address that peers use.
    #[must_use]
    pub fn gossip(&self) -> SocketAddr {
        self.proxy.address()
    }

    /// The proxy in front of it.
    #[must_use]
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Its state directory.
    #[must_use]
    pub fn state(&self) -> &Path {
        &self.spec.state
    }

    /// Sets whom it asks first. Takes effect at the next start.
    pub fn seed_with(&mut self, seeds: Vec<SocketAddr>) {
        self.spec.seeds = seeds;
    }

    /// Sets the binary, as an upgrade does. Takes effect at the next start.
    pub fn set_binary(&mut self, binary: PathBuf) {
        self.spec.binary = binary;
    }

    /// Where its API is, each time it moves; `None` while it is down.
    #[must_use]
    pub fn api_watch(&self) -> watch::Receiver<Option<Endpoint>> {
        self.api.subscribe()
    }

    /// Where its API is now.
    ///
    /// # Errors
    /// When it is not running.
    pub fn api(&self) -> Result<SocketAddr> {
        match *self.api.borrow() {
            Some(Endpoint::Tcp(address)) => Ok(address),
            _ => bail!("{} is not running", self.spec.name),
        }
    }

    /// The id of its process.
    #[must_use]
    pub fn process(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// The file that collects what it wrote to standard error, over all its lives.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.spec.state.with_extension("log")
    }

    /// Starts the process and waits until its API and its gossip listen.
    ///
    /// # Errors
    /// When it ended instead, with the end of its log.
    pub async fn start(&mut self) -> Result<()> {
        if self.child.is_some() {
            bail!("{} is running already", self.spec.name);
        }
        self.starts += 1;
        let ready = self.spec.state.with_extension(format!("ready{}.json", self.starts));
        let log = std::fs::File::options().create(true).append(true).open(self.log())?;
        let mut command = Command::new(&self.spec.binary);
        command
            .arg("agent")
            .args(["--name", &self.spec.name, "--gossip", "127.0.0.1:0", "--api", "127.0.0.1:0"])
            .arg("--state")
            .arg(&self.spec.state)
            .arg("--trust")
            .arg(&self.spec.trust)
            .args(["--advertise", &self.proxy.address().to_string()])
            .arg("--ready-file")
            .arg(&ready)
            .args(&self.spec.coordinator)
            .envs(self.spec.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stderr(log)
            .kill_on_drop(true);
        for seed in &self.spec.seeds {
            command.args(["--seed", &seed.to_string()]);
        }
        for channel in &self.spec.channels {
            command.args(["--channel", channel]);
        }
        // The agent prints a line when it listens.
        let child = launch(&mut command, |_| ready.is_file()).await;
        let child = child.with_context(|| format!("{}:\n{}", self.spec.name, self.log_tail()))?;
        let ready: serde_json::Value = serde_json::from_slice(&std::fs::read(&ready)?)?;
        let api = address_of(&ready["api"], "api")?;
        self.proxy.retarget(address_of(&ready["gossip"], "gossip")?);
        self.child = Some(child);
        self.api.send_replace(Some(api.into()));
        Ok(())
    }

    /// Waits until it serves its channels. Without cached machine code it must compile them first.
    ///
    /// # Errors
    /// If it is down, or not ready within a minute.
    pub async fn ready(&self) -> Result<()> {
        let ready = async {
            while http::send(self.api()?, "GET", "/readyz", &[], "").await?.status != 200 {
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let ready = timeout(READY_TIMEOUT, ready).await;
        ready.with_context(|| format!("{} does not become ready", self.spec.name))?
    }

    /// kill -9: no goodbye, nothing flushed.
    ///
    /// # Errors
    /// When it is not running.
    pub async fn kill(&mut self) -> Result<()> {
        let mut child =
            self.child.take().with_context(|| format!("{} is not running", self.spec.name))?;
        self.api.send_replace(None);
        child.kill().await?;
        Ok(())
    }

    /// Asks it to stop (SIGTERM) and waits for the end.
    ///
    /// # Errors
    /// When it is not running.
    pub async fn stop(&mut self) -> Result<ExitStatus> {
        let mut child =
            self.child.take().with_context(|| format!("{} is not running", self.spec.name))?;
        self.api.send_replace(None);
        let id = child.id().context("the agent has ended by itself")?;
        signal::send(id, Signal::TERM).with_context(|| format!("send SIGTERM to {id}"))?;
        Ok(child.wait().await?)
    }

    /// `GET /v1/status`.
    ///
    /// # Errors
    /// When it is down or does not answer.
    pub async fn status(&self) -> Result<serde_json::Value> {
        http::send(self.api()?, "GET", "/v1/status", &[], "").await?.ok()
    }

    /// The last 40 lines of its log, for a failure's message.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let text = std::fs::read(self.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }
}

fn address_of(value: &serde_json::Value, what: &str) -> Result<SocketAddr> {
    let text = value.as_str().with_context(|| format!("the ready file has no {what}: {value}"))?;
    let text = text.strip_prefix("http://").unwrap_or(text);
    text.parse().with_context(|| format!("the ready file's {what} is {text:?}"))
}

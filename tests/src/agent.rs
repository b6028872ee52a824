//! One agent process, with a state directory that survives its restarts.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use anyhow::{Context, Result, bail, ensure};
use cairn_chaos::proxy::Proxy;
use cairn_harness::http::{self, Endpoint};
use cairn_harness::signal::Signal;
use cairn_harness::{Cli, Process};
use serde_json::Value;
use tokio::sync::watch;

use crate::check::until;

/// An agent of a [`Fleet`](crate::fleet::Fleet), running or stopped.
pub struct Agent {
    pub(crate) name: String,
    pub(crate) binary: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) trust: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) seeds: Vec<SocketAddr>,
    pub(crate) link: Link,
    pub(crate) process: Option<Process>,
    pub(crate) api: watch::Sender<Option<Endpoint>>,
}

/// The network path from peers to an agent.
pub(crate) enum Link {
    /// Through a loopback proxy, whose address outlives restarts.
    Proxy(Proxy),
    /// Directly, in the network namespace that `enter` runs programs in.
    Host { enter: Cli, gossip: SocketAddr },
    /// Like `Host`, for an agent that takes all its settings from a file.
    Configured { enter: Cli, file: PathBuf },
}

impl Agent {
    /// An agent whose `directory` has the file `cairn.toml` of `setup` or `join`. That must set `socket` to
    /// [`Agent::socket`].
    pub fn configured(
        binary: &Path,
        enter: Cli,
        directory: &Path,
        environment: Vec<(String, String)>,
    ) -> Agent {
        Agent {
            name: String::new(),
            binary: binary.to_owned(),
            state: directory.join("state"),
            trust: directory.join("trust"),
            arguments: Vec::new(),
            environment,
            seeds: Vec::new(),
            link: Link::Configured { enter, file: directory.join("cairn.toml") },
            process: None,
            api: watch::Sender::new(None),
        }
    }

    /// Returns the address that peers connect to. Panics for a [configured](Agent::configured) agent.
    pub fn gossip(&self) -> SocketAddr {
        match &self.link {
            Link::Proxy(proxy) => proxy.address(),
            Link::Host { gossip, .. } => *gossip,
            Link::Configured { file, .. } => panic!("the address is in {}", file.display()),
        }
    }

    /// Returns the proxy for incoming gossip. Panics for an agent in a network namespace.
    pub fn proxy(&self) -> &Proxy {
        let Link::Proxy(proxy) = &self.link else { panic!("{} has no proxy", self.name) };
        proxy
    }

    /// Returns the agent's name, which is unique in the fleet.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn state(&self) -> &Path {
        &self.state
    }

    /// Sets the seeds for the next start.
    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.seeds = seeds;
    }

    /// Sets the binary for the next start, as an upgrade does.
    pub fn set_binary(&mut self, binary: PathBuf) {
        self.binary = binary;
    }

    /// Watches the API endpoint across restarts. The value is `None` while the agent is stopped.
    pub fn api_watch(&self) -> watch::Receiver<Option<Endpoint>> {
        self.api.subscribe()
    }

    pub fn endpoint(&self) -> Result<Endpoint> {
        self.api.borrow().clone().with_context(|| format!("{} is not running", self.name))
    }

    /// Returns the API's current TCP address.
    pub fn api(&self) -> Result<SocketAddr> {
        match self.endpoint()? {
            Endpoint::Tcp(address) => Ok(address),
            other => bail!("{} is reachable only at {other}", self.name),
        }
    }

    /// The Unix socket on which an agent in a network namespace serves its API.
    pub fn socket(&self) -> PathBuf {
        self.state.with_extension("sock")
    }

    /// Returns the process id, or `None` if the agent is stopped.
    pub fn process(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Returns the exit status if the agent exited unexpectedly.
    pub fn crash_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.try_wait().ok()?
    }

    /// Returns the path of the log file, which collects standard error across restarts.
    pub fn log(&self) -> PathBuf {
        self.state.with_extension("log")
    }

    pub fn log_tail(&self) -> String {
        let text = std::fs::read(self.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }

    /// The `cairn agent` command with all its settings.
    pub fn command(&self) -> Cli {
        let mut command = match &self.link {
            Link::Proxy(proxy) => Cli::new(&self.binary)
                .args(&format!("agent --gossip 127.0.0.1:0 --advertise {}", proxy.address())),
            Link::Host { enter, gossip } => {
                let ip = if gossip.ip().is_loopback() { "127.0.0.1" } else { "0.0.0.0" };
                let agent = format!("agent --gossip {ip}:{} --socket", gossip.port());
                enter.arg(&self.binary).args(&agent).arg(self.socket())
            }
            Link::Configured { enter, file } => {
                enter.arg(&self.binary).args("agent --config").arg(file)
            }
        };
        for (variable, value) in &self.environment {
            command = command.env(variable, value);
        }
        if matches!(self.link, Link::Configured { .. }) {
            return command;
        }
        for seed in &self.seeds {
            command = command.args(&format!("--seed {seed}"));
        }
        command = command.args(&["--name", &self.name, "--api", "127.0.0.1:0"]);
        command
            .arg("--state")
            .arg(&self.state)
            .arg("--trust")
            .arg(&self.trust)
            .args(&self.arguments)
    }

    /// Starts the process and waits until its API and its gossip listen.
    pub async fn start(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "{} is already running", self.name);
        let (ready, socket) = (self.state.with_extension("ready"), self.socket());
        let process = self.command().log(self.log()).arg("--ready-file").serve(&[ready]).await?;
        let ready = process.ready_file()?;
        let address = |field: &str| -> Result<SocketAddr> {
            let text = ready[field].as_str().unwrap_or_default().trim_start_matches("http://");
            text.parse().with_context(|| format!("no {field} address in {ready}"))
        };
        let api = match &mut self.link {
            Link::Proxy(proxy) => {
                proxy.retarget(address("gossip")?);
                address("api")?.into()
            }
            Link::Host { gossip, .. } => {
                gossip.set_port(address("gossip")?.port());
                socket.into()
            }
            Link::Configured { .. } => socket.into(),
        };
        self.process = Some(process);
        self.api.send_replace(Some(api));
        Ok(())
    }

    /// Waits until the agent serves its channels, which may first require compiling them.
    pub async fn ready(&self) -> Result<()> {
        until(&format!("{} is ready", self.name), async || {
            Ok(http::send(self.endpoint()?, "GET", "/readyz", &[], "").await?.status == 200)
        })
        .await
    }

    /// Sends SIGKILL and waits for the exit.
    pub async fn kill(&mut self) -> Result<()> {
        self.terminate(Signal::KILL).await.map(drop)
    }

    /// Sends SIGTERM and waits for the exit.
    pub async fn stop(&mut self) -> Result<ExitStatus> {
        self.terminate(Signal::TERM).await
    }

    async fn terminate(&mut self, signal: Signal) -> Result<ExitStatus> {
        let Some(mut process) = self.process.take() else { bail!("{} is not running", self.name) };
        self.api.send_replace(None);
        let status = match process.try_wait()? {
            Some(status) => status,
            None => process.stop(signal).await?.status,
        };
        if let Link::Proxy(proxy) = &self.link {
            // Another test may get the agent's port.
            proxy.retarget(None);
        }
        Ok(status)
    }

    /// Sends a GET request that must succeed.
    pub async fn get(&self, path: &str) -> Result<Value> {
        let response = http::send(self.endpoint()?, "GET", path, &[], "").await?;
        response.ok().with_context(|| format!("GET {path} at {}", self.name))
    }

    /// Sends a POST request that must succeed.
    pub async fn post(&self, path: &str, body: impl ToString) -> Result<Value> {
        let response = http::send(self.endpoint()?, "POST", path, &[], body.to_string()).await?;
        response.ok().with_context(|| format!("POST {path} at {}", self.name))
    }

    pub async fn status(&self) -> Result<Value> {
        self.get("/v1/status").await
    }
}

//! Real etcd servers, standalone or as a three-member cluster, with private ports, data and names. They
//! stop when their owner is dropped.
//!
//! To avoid writing to an unrelated etcd on the same port, nothing is written until the child
//! process has responded with the expected member name.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::Port;
use cairn_harness::signal::{self, Signal};
use etcd_client::{Client, CompactionOptions, ConnectOptions};
use futures::future::try_join_all;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

/// Startup takes a few seconds on a loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval for polling a starting server, which has no readiness notification.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// One etcd server. Dropping it kills the process and removes its data.
pub struct EtcdServer {
    name: String,
    client_port: Port,
    secure_port: Port,
    peer_port: Port,
    /// The value of `--initial-cluster`, or `None` for a standalone server.
    members: Option<String>,
    arguments: Vec<String>,
    generation: u32,
    directory: TempDir,
    child: Option<Child>,
}

impl EtcdServer {
    /// Starts an empty server on free loopback ports and waits until it is ready.
    pub async fn start() -> Result<EtcdServer> {
        EtcdServer::start_with(&[]).await
    }

    /// Like [`Self::start`], with extra arguments. With `--cert-file`, the server also serves HTTPS at
    /// [`Self::secure_endpoint`].
    pub async fn start_with(arguments: &[&str]) -> Result<EtcdServer> {
        EtcdServer::start_in(directory()?, arguments).await
    }

    pub async fn start_three(arguments: &[&str]) -> Result<[EtcdServer; 3]> {
        let new_server = || EtcdServer::prepare(directory()?, arguments);
        let mut servers = [new_server()?, new_server()?, new_server()?];
        let members = servers.each_ref().map(EtcdServer::member).join(",");
        servers.iter_mut().for_each(|server| server.members = Some(members.clone()));
        try_join_all(servers.iter_mut().map(EtcdServer::start_again)).await?;
        Ok(servers)
    }

    /// Like [`Self::start`], but takes over (moves) the data directory of a single-member cluster. The name
    /// and ports are new.
    pub async fn start_from(data: &Path) -> Result<EtcdServer> {
        let directory = directory()?;
        std::fs::rename(data, directory.path().join("data-0"))
            .with_context(|| format!("take over {}", data.display()))?;
        EtcdServer::start_in(directory, &[]).await
    }

    /// Configures a server without starting it.
    fn prepare(directory: TempDir, arguments: &[&str]) -> Result<EtcdServer> {
        let unique: u64 = rand::random();
        Ok(EtcdServer {
            name: format!("cairn-test-{}-{unique:016x}", std::process::id()),
            client_port: Port::reserve()?,
            secure_port: Port::reserve()?,
            peer_port: Port::reserve()?,
            members: None,
            arguments: arguments.iter().map(|&argument| argument.to_owned()).collect(),
            generation: 0,
            directory,
            child: None,
        })
    }

    async fn start_in(directory: TempDir, arguments: &[&str]) -> Result<EtcdServer> {
        let mut server = EtcdServer::prepare(directory, arguments)?;
        server.start_again().await?;
        Ok(server)
    }

    /// Returns this server's entry in `--initial-cluster`.
    fn member(&self) -> String {
        format!("{}=http://{}", self.name, self.peer_port.address())
    }

    /// The client endpoint, `http://127.0.0.1:PORT`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address())
    }

    /// The HTTPS endpoint, if the server was started with a certificate.
    #[must_use]
    pub fn secure_endpoint(&self) -> String {
        format!("https://{}", self.secure_port.address())
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.client_port.address()
    }

    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Kills the process to simulate a crash. The data is kept.
    pub async fn stop(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill().await.context("kill etcd")?;
        }
        Ok(())
    }

    /// Starts the server with its existing ports and data, and waits until it is ready.
    pub async fn start_again(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "etcd is already running");
        let program = program()?;
        let log = std::fs::File::create(self.log()).context("log of etcd")?;
        let client = self.endpoint();
        let mut listen = client.clone();
        if self.arguments.iter().any(|argument| argument == "--cert-file") {
            listen = format!("{listen},{}", self.secure_endpoint());
        }
        let peer = format!("http://{}", self.peer_port.address());
        let members = self.members.clone().unwrap_or_else(|| self.member());
        let mut command = Command::new(&program);
        for (variable, _) in std::env::vars_os() {
            // Do not inherit settings meant for another etcd on this machine.
            if variable.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(&variable);
            }
        }
        command
            .args(["--name", &self.name])
            .arg("--data-dir")
            .arg(self.data())
            .args(["--listen-client-urls", &listen, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &members])
            .args(["--heartbeat-interval", "50", "--election-timeout", "500"])
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("log of etcd")?)
            .stderr(log)
            .kill_on_drop(true);
        let child = command.spawn().with_context(|| format!("start {}", program.display()))?;
        self.child = Some(child);
        let started = self.await_ready().await;
        if started.is_err() {
            self.stop().await?;
        }
        started
    }

    pub async fn restart(&mut self) -> Result<()> {
        self.stop().await?;
        self.start_again().await
    }

    /// Restarts with no data, which resembles a restore from a very old backup.
    pub async fn restart_empty(&mut self) -> Result<()> {
        self.lose_data().await?;
        self.start_again().await
    }

    /// Stops the server and discards its data.
    pub async fn lose_data(&mut self) -> Result<()> {
        self.stop().await?;
        self.generation += 1;
        Ok(())
    }

    /// Copies a stopped server's data for [`Self::start_from_backup`].
    pub async fn back_up(&self) -> Result<()> {
        ensure!(self.child.is_none(), "etcd is still running");
        copy(&self.data(), &self.directory.path().join("backup")).await
    }

    /// Starts from the backup, discarding all later writes.
    pub async fn start_from_backup(&mut self) -> Result<()> {
        self.generation += 1;
        copy(&self.directory.path().join("backup"), &self.data()).await?;
        self.start_again().await
    }

    /// Restarts on the same ports, taking over (moving) another data directory.
    pub async fn restart_from(&mut self, data: &Path) -> Result<()> {
        self.lose_data().await?;
        std::fs::rename(data, self.data())
            .with_context(|| format!("take over {}", data.display()))?;
        self.start_again().await
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join(format!("data-{}", self.generation))
    }

    pub async fn is_leader(&self) -> Result<bool> {
        let status = self.client().await?.status().await?;
        let member = status.header().context("etcd answered without a header")?.member_id();
        Ok(status.leader() == member)
    }

    /// Compacts the history up to the current revision.
    pub async fn compact(&self) -> Result<()> {
        let mut client = self.client().await?;
        let now = client.get("cairn-test-revision", None).await?;
        let revision = now.header().context("etcd answered without a header")?.revision();
        client.compact(revision, Some(CompactionOptions::new().with_physical())).await?;
        Ok(())
    }

    /// Suspends the process (SIGSTOP). Connections stay open but get no responses.
    pub fn freeze(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes the process after [`Self::freeze`].
    pub fn thaw(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Returns a raw client, for access that bypasses Cairn.
    pub async fn client(&self) -> Result<Client> {
        let options = ConnectOptions::new()
            .with_timeout(Duration::from_secs(10))
            .with_connect_timeout(Duration::from_secs(2))
            .with_keep_alive(Duration::from_secs(3), Duration::from_secs(2));
        Ok(Client::connect([self.endpoint()], Some(options)).await?)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.pid().context("etcd is not running")?;
        signal::send(pid, signal).with_context(|| format!("send {signal:?} to etcd"))
    }

    fn log(&self) -> PathBuf {
        self.directory.path().join("etcd.log")
    }

    /// Waits until the child responds with the expected member name.
    async fn await_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            if let Some(child) = &mut self.child
                && let Some(status) = child.try_wait().context("poll etcd")?
            {
                let log = std::fs::read_to_string(self.log()).unwrap_or_default();
                bail!("etcd exited with {status}:\n{log}");
            }
            let reason = match self.member_names().await {
                Ok(names) if names.contains(&self.name) => return Ok(()),
                Ok(names) => format!("its members are {names:?}"),
                Err(error) => error.to_string(),
            };
            if Instant::now() > deadline {
                let log = std::fs::read_to_string(self.log()).unwrap_or_default();
                bail!("etcd is not ready after {START_TIMEOUT:?}: {reason}\n{log}");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn member_names(&self) -> Result<Vec<String>> {
        let options = ConnectOptions::new()
            .with_timeout(Duration::from_secs(1))
            .with_connect_timeout(Duration::from_secs(1));
        let mut client = Client::connect([self.endpoint()], Some(options)).await?;
        // A linearizable read proves that there is a leader; listing the members does not.
        client.get("cairn-test-ready", None).await?;
        let members = client.member_list().await?;
        Ok(members.members().iter().map(|member| member.name().to_owned()).collect())
    }
}

async fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().await?;
    ensure!(copied.success(), "cp exited with {copied}");
    Ok(())
}

fn directory() -> Result<TempDir> {
    TempDir::with_prefix("cairn-etcd-").context("temporary directory")
}

/// Finds the etcd binary in `CAIRN_ETCD`, then on `PATH`, then among the tools of `cargo xtask tools`.
pub fn program() -> Result<PathBuf> {
    if let Some(configured) = std::env::var_os("CAIRN_ETCD") {
        return Ok(PathBuf::from(configured));
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    if let Some(found) = std::env::split_paths(&path).map(|dir| dir.join("etcd")).find(is_file) {
        return Ok(found);
    }
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("."));
    let target = std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| workspace.join("target"), |target| workspace.join(target));
    let unpacked = target.join("tools/etcd/usr/bin/etcd");
    if is_file(&unpacked) {
        return Ok(unpacked);
    }
    bail!("no etcd on PATH: run `cargo xtask tools`, which downloads it, or set CAIRN_ETCD")
}

#[expect(clippy::ptr_arg, reason = "Iterator::find requires this signature")]
fn is_file(path: &PathBuf) -> bool {
    path.is_file()
}

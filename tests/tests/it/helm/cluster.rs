//! A minimal Kubernetes control plane: a real API server and its etcd, with no running pods.

use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::Port;
use cairn_tests::etcd::EtcdServer;
use rcgen::KeyPair;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::{Helm, program};

/// Long enough that only a bug reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Each poll starts `kubectl`, and the server needs seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Go programs that run briefly need to collect garbage less often than by default.
const GOGC: &str = "400";
const ADMIN_TOKEN: &str = "admin-of-this-test";

/// An API server and its etcd. Dropping it kills both processes and removes all data.
pub(super) struct Cluster {
    pub(super) etcd: EtcdServer,
    dir: TempDir,
    port: Port,
    server: Option<Child>,
}

impl Cluster {
    pub(super) async fn start() -> Result<Cluster> {
        let dir = TempDir::with_prefix("cairn-kube-")?;
        let key = KeyPair::generate()?;
        std::fs::write(dir.path().join("account.key"), key.serialize_pem())?;
        std::fs::write(dir.path().join("account.pub"), key.public_key_pem())?;
        std::fs::write(
            dir.path().join("tokens.csv"),
            format!("{ADMIN_TOKEN},admin,1,\"system:masters\"\n"),
        )?;
        let etcd = EtcdServer::start().await?;
        let mut cluster = Cluster { etcd, dir, port: Port::reserve()?, server: None };
        cluster.start_server().await?;
        Ok(cluster)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.port.address())
    }

    /// Returns the CA file that verifies the API server's certificate.
    pub(super) fn ca_file(&self) -> PathBuf {
        self.path("certs/apiserver.crt")
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.path("server.log")).unwrap_or_default()
    }

    fn kubeconfig(&self) -> String {
        let ca_file = self.ca_file();
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: it\n\
             contexts: [{{name: it, context: {{cluster: it, user: it}}}}]\n\
             users: [{{name: it, user: {{token: {ADMIN_TOKEN}}}}}]\n\
             clusters: [{{name: it, cluster: {{server: \"{}\", certificate-authority: {}}}}}]\n",
            self.url(),
            ca_file.display()
        )
    }

    /// Starts the API server with its existing port and data, and waits until it is ready.
    pub(super) async fn start_server(&mut self) -> Result<()> {
        let log = std::fs::File::create(self.path("server.log"))?;
        let port = self.port.address().port();
        let path = |name: &str| self.path(name).display().to_string();
        let mut command = Command::new(program("CAIRN_KUBE_APISERVER"));
        command
            .arg(format!("--etcd-servers={}", self.etcd.endpoint()))
            .args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"])
            // The Endpoints of the `kubernetes` Service cannot hold a loopback address.
            .arg("--endpoint-reconciler-type=none")
            .arg(format!("--secure-port={port}"))
            .arg(format!("--cert-dir={}", path("certs")))
            .arg(format!("--token-auth-file={}", path("tokens.csv")))
            .arg("--authorization-mode=RBAC")
            .arg("--service-account-issuer=https://kubernetes.test")
            .arg(format!("--service-account-signing-key-file={}", path("account.key")))
            .arg(format!("--service-account-key-file={}", path("account.pub")))
            .args(["--service-cluster-ip-range=10.0.0.0/24"])
            .arg("--disable-admission-plugins=ServiceAccount")
            .env("GOGC", GOGC)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true);
        let mut server = command.spawn().context("start the API server")?;
        let started = Instant::now();
        std::fs::write(self.path("config"), self.kubeconfig())?;
        loop {
            if let Some(status) = server.try_wait()? {
                bail!("the API server exited with {status}:\n{}", self.log());
            }
            if self.kubectl(&["get", "--raw", "/readyz"]).await?.status.success() {
                break;
            }
            ensure!(started.elapsed() < TIMEOUT, "the API server is not ready:\n{}", self.log());
            sleep(POLL_INTERVAL).await;
        }
        self.server = Some(server);
        Ok(())
    }

    /// Kills the API server to simulate a crash. The data in etcd is kept.
    pub(super) async fn kill_server(&mut self) -> Result<()> {
        let mut server = self.server.take().context("the API server is not running")?;
        Ok(server.kill().await?)
    }

    /// Builds a command that uses this cluster's kubeconfig.
    pub(super) fn command(&self, program: PathBuf, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).env("KUBECONFIG", self.path("config")).env("HOME", self.dir.path());
        command.env("GOGC", GOGC).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    async fn kubectl(&self, arguments: &[&str]) -> Result<Output> {
        let output = self.command(program("CAIRN_KUBECTL"), arguments).output();
        Ok(timeout(TIMEOUT, output).await.context("kubectl timed out")??)
    }

    /// Runs kubectl, which must succeed.
    pub(super) async fn kubectl_ok(&self, arguments: &[&str]) -> Result<String> {
        checked_stdout("kubectl", arguments, &self.kubectl(arguments).await?)
    }

    pub(super) fn helm(&self, helm: Helm, arguments: &[&str]) -> Command {
        self.command(helm.program(), arguments)
    }

    /// Runs Helm, which must succeed.
    pub(super) async fn helm_ok(&self, helm: Helm, arguments: &[&str]) -> Result<String> {
        let output = timeout(TIMEOUT, self.helm(helm, arguments).output()).await;
        checked_stdout("helm", arguments, &output.context("Helm timed out")??)
    }
}

fn checked_stdout(program: &str, arguments: &[&str], output: &Output) -> Result<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let line = arguments.join(" ");
    ensure!(output.status.success(), "{program} {line}: {}", text(&output.stderr));
    Ok(text(&output.stdout))
}

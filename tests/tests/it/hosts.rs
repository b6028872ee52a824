//! A fleet on five hosts: the cluster secret admits them, and a host without it receives nothing.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::deadline;
use cairn_tests::etcd;
use cairn_tests::fleet::{CHANNEL, example};
use cairn_tests::network::Network;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

const HOSTS: u8 = 5;
const ETCD_HOSTS: u8 = 3;
/// One more that was given everything but the secret.
const STRANGER: u8 = 6;
/// Long enough that only a bug runs into it.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two questions to a process that cannot be waited for otherwise.
const ASK_AGAIN: Duration = Duration::from_millis(50);
/// Random bytes have a run of so many letters once in 10^10 bytes.
const READABLE_MAX: usize = 24;

struct Hosts {
    network: Network,
    binary: PathBuf,
    dir: TempDir,
    running: Vec<Child>,
}

impl Hosts {
    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn cairn(&self, host: u8, arguments: &[&str]) -> Result<Output> {
        let socket = format!("unix:{}", self.path(&format!("{host}.sock")).display());
        let mut command = Command::new(&self.binary);
        command.args(arguments).env("CAIRN_ADDR", socket).env("CAIRN_KEYS", self.path("keys"));
        Ok(timeout(PATIENCE, command.output()).await.context("too slow")??)
    }

    async fn cairn_ok(&self, host: u8, arguments: &[&str]) -> Result<String> {
        let output = self.cairn(host, arguments).await?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        ensure!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        Ok(text(&output.stdout))
    }

    async fn status(&self, host: u8) -> Result<Value> {
        Ok(serde_json::from_str(&self.cairn_ok(host, &["status", "-o", "json"]).await?)?)
    }

    /// Waits until the status of a host says so.
    async fn until(&self, host: u8, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let asked = async {
            loop {
                let status = self.status(host).await?;
                if holds(&status) {
                    return Ok(status);
                }
                tokio::time::sleep(ASK_AGAIN).await;
            }
        };
        match timeout(PATIENCE, asked).await {
            Ok(status) => status,
            Err(_) => bail!(
                "host {host}: {what} never came: {:#}\n{}",
                self.status(host).await?,
                self.log(host)
            ),
        }
    }

    fn log(&self, host: u8) -> String {
        std::fs::read_to_string(self.path(&format!("{host}.log"))).unwrap_or_default()
    }

    /// What a host is given to join: public keys, and the secret.
    fn kit(&self, host: u8, with_secret: bool) -> Result<PathBuf> {
        let kit = self.path(&format!("{host}.trust"));
        std::fs::create_dir(&kit)?;
        let secret = with_secret.then_some("cluster.key");
        for name in ["root.pub", "keys.list"].into_iter().chain(secret) {
            std::fs::copy(self.path("keys").join(name), kit.join(name))?;
        }
        Ok(kit)
    }

    /// The command that runs an agent, as an operator would write it.
    fn agent(&self, host: u8, trust: &Path) -> Result<Command> {
        let endpoint = |host| format!("https://{}:2379", self.network.address(host));
        let endpoints: Vec<_> = (1..=ETCD_HOSTS).map(endpoint).collect();
        let log = std::fs::File::create(self.path(&format!("{host}.log")))?;
        let mut command = self.network.run(Some(host), &self.binary);
        command
            .args(["agent", "--gossip", "0.0.0.0:7601", "--channel", CHANNEL])
            .args(["--name", &format!("host-{host}"), "--etcd", &endpoints.join(",")])
            .args(["--seed", &format!("{}:7601", self.network.address(1))])
            .arg("--state")
            .arg(self.path(&format!("{host}.state")))
            .arg("--trust")
            .arg(trust)
            .arg("--socket")
            .arg(self.path(&format!("{host}.sock")))
            .env("CAIRN_ETCD_CA_FILE", self.path("ca.pem"))
            .env("CAIRN_ETCD_CERT_FILE", self.path("etcd.pem"))
            .env("CAIRN_ETCD_KEY_FILE", self.path("etcd.key"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log);
        Ok(command)
    }

    /// Starts a program and waits for its first line.
    async fn start(&mut self, mut command: Command) -> Result<()> {
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("its output")?).lines();
        let first = timeout(PATIENCE, lines.next_line()).await.context("it says nothing")??;
        ensure!(first.is_some(), "it ended with {}", child.wait().await?);
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        self.running.push(child);
        Ok(())
    }

    /// A certificate for whoever speaks to etcd, or is one.
    fn certify(&self) -> Result<()> {
        let (authority, key) = (KeyPair::generate()?, KeyPair::generate()?);
        let mut issuer = CertificateParams::new(Vec::new())?;
        issuer.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        std::fs::write(self.path("ca.pem"), issuer.self_signed(&authority)?.pem())?;
        let names: Vec<_> =
            (1..=ETCD_HOSTS).map(|host| self.network.address(host).to_string()).collect();
        let mut params = CertificateParams::new(names)?;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &Issuer::new(issuer, authority))?;
        std::fs::write(self.path("etcd.pem"), certificate.pem())?;
        std::fs::write(self.path("etcd.key"), key.serialize_pem())?;
        Ok(())
    }

    fn start_etcd(&mut self) -> Result<()> {
        let program = etcd::program()?;
        let peer = |host| format!("https://{}:2380", self.network.address(host));
        let cluster: Vec<_> =
            (1..=ETCD_HOSTS).map(|host| format!("etcd-{host}={}", peer(host))).collect();
        for host in 1..=ETCD_HOSTS {
            let client = format!("https://{}:2379", self.network.address(host));
            let log = std::fs::File::create(self.path(&format!("etcd-{host}.log")))?;
            let mut command = self.network.run(Some(host), &program);
            command
                .args(["--name", &format!("etcd-{host}"), "--initial-cluster", &cluster.join(",")])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer(host)])
                .args(["--initial-advertise-peer-urls", &peer(host)])
                .args(["--client-cert-auth", "--peer-client-cert-auth"])
                .arg("--data-dir")
                .arg(self.path(&format!("etcd-{host}")));
            for prefix in ["--", "--peer-"] {
                for (flag, file) in [
                    ("trusted-ca-file", "ca.pem"),
                    ("cert-file", "etcd.pem"),
                    ("key-file", "etcd.key"),
                ] {
                    command.arg(format!("{prefix}{flag}")).arg(self.path(file));
                }
            }
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            self.running.push(command.spawn()?);
        }
        Ok(())
    }
}

fn serves(version: &'static str) -> impl Fn(&Value) -> bool {
    move |status| status["channels"][0]["active"] == version
}

/// Whether all events of `seen` are in `vector`; a timer adds one every second.
fn covers(vector: &Value, seen: &Value) -> bool {
    let seen = seen.as_object().into_iter().flatten();
    seen.into_iter().all(|(stream, count)| vector[stream].as_u64() >= count.as_u64())
}

/// The longest run of letters in `bytes`.
fn readable(bytes: &[u8]) -> &[u8] {
    let runs = bytes.split(|byte| !byte.is_ascii_graphic() && *byte != b' ');
    runs.max_by_key(|run| run.len()).unwrap_or_default()
}

/// The program as packages bring it.
fn packaged(into: &Path) -> Result<PathBuf> {
    let built = env!("CARGO_BIN_EXE_cairn-under-test");
    let mut package = std::process::Command::new(env!("CARGO"));
    package.current_dir(env!("CARGO_MANIFEST_DIR")).args(["xtask", "package", "tar"]);
    let output = package.args(["--binary", built, "--into"]).arg(into).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(into.join("tree/usr/bin/cairn"))
}

/// The example with twice the chance of one thing.
fn changed_weight(hosts: &Hosts) -> Result<PathBuf> {
    let rules = hosts.path("rules");
    let copied = std::process::Command::new("cp").arg("-r").arg(example()).arg(&rules).status()?;
    ensure!(copied.success(), "copy the example");
    let file = rules.join("bosses.rules.hcl");
    let before = std::fs::read_to_string(&file)?;
    let after = before.replacen("{ weight = 400 }", "{ weight = 800 }", 1);
    ensure!(before != after, "the example has no such weight any more");
    std::fs::write(file, after)?;
    Ok(rules)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root, etcd and ip"]
async fn five_hosts_join_with_one_secret_and_a_sixth_hears_nothing() -> Result<()> {
    let _serial = deadline::lock();
    let dir = TempDir::with_prefix("cairn-hosts-")?;
    let binary = packaged(dir.path())?;
    let mut hosts = Hosts { network: Network::new(STRANGER)?, binary, dir, running: Vec::new() };
    let mut capture = hosts.network.run(None, Path::new(env!("CARGO_BIN_EXE_capture")));
    capture.arg(hosts.path("captured"));
    hosts.start(capture).await?;
    hosts.certify()?;
    hosts.start_etcd()?;
    let keys = hosts.path("keys");
    hosts.cairn_ok(1, &["keys", "new", keys.to_str().context("a path")?]).await?;
    for host in 1..=HOSTS {
        let trust = hosts.kit(host, true)?;
        let agent = hosts.agent(host, &trust)?;
        hosts.start(agent).await.with_context(|| hosts.log(host))?;
    }
    for host in 1..=HOSTS {
        let all = |status: &Value| status["members"].as_array().is_some_and(|all| all.len() == 4);
        hosts
            .until(host, "the fleet", |status| {
                all(status) && status["coordinator"]["reachable"] == true
            })
            .await?;
    }

    // A release, a changed weight, and the way back.
    let release = async |hosts: &Hosts, rules: &Path, version: &str| {
        let rules = rules.to_str().context("a path")?;
        hosts.cairn_ok(2, &["publish", rules, "--version", version]).await?;
        hosts.cairn_ok(3, &["rollout", version, "--reason", "test"]).await
    };
    release(&hosts, &example(), "1.0.0").await?;
    let rules = changed_weight(&hosts)?;
    release(&hosts, &rules, "1.0.1").await?;
    hosts.cairn_ok(4, &["rollback", "--reason", "test"]).await?;
    for host in 1..=HOSTS {
        hosts.until(host, "the way back", serves("1.0.0")).await?;
    }

    // One host is cut off, misses a release and an event, and serves what it had.
    hosts.network.plug(HOSTS, false)?;
    hosts
        .cairn_ok(1, &["events", "publish", "dragon.spawn", r#"{"name":"Ancalagon the Black"}"#])
        .await?;
    // It was gone back from.
    hosts.cairn_ok(2, &["rollout", "1.0.1", "--reason", "test", "--override"]).await?;
    for host in 1..HOSTS {
        hosts.until(host, "the release", serves("1.0.1")).await?;
    }
    ensure!(serves("1.0.0")(&hosts.status(HOSTS).await?), "it serves what it has");
    hosts.network.plug(HOSTS, true)?;
    let seen = hosts.status(1).await?["vector"].clone();
    hosts
        .until(HOSTS, "what it missed", |status| {
            serves("1.0.1")(status) && covers(&status["vector"], &seen)
        })
        .await?;

    // Public keys alone open nothing, and another cluster's secret neither.
    let trust = hosts.kit(STRANGER, false)?;
    let refused = timeout(PATIENCE, hosts.agent(STRANGER, &trust)?.output()).await??;
    ensure!(refused.status.code() == Some(2), "without a secret: {}", refused.status);
    let said = String::from_utf8(refused.stderr)?;
    ensure!(said.contains("cluster.key"), "{said}");
    let other = hosts.path("other");
    hosts.cairn_ok(1, &["keys", "new", other.to_str().context("a path")?]).await?;
    std::fs::copy(other.join("cluster.key"), trust.join("cluster.key"))?;
    let agent = hosts.agent(STRANGER, &trust)?;
    hosts.start(agent).await?;
    let told = async {
        while !hosts.log(STRANGER).contains("reject") {
            tokio::time::sleep(ASK_AGAIN).await;
        }
    };
    timeout(PATIENCE, told).await.context("nobody refused the stranger")?;
    let status = hosts.status(STRANGER).await?;
    ensure!(status["members"].as_array().is_some_and(Vec::is_empty), "{status:#}");
    ensure!(status["channels"][0]["active"].is_null(), "{status:#}");

    for child in &mut hosts.running {
        child.kill().await?;
    }
    let captured = std::fs::read(hosts.path("captured"))?;
    ensure!(captured.len() > 500_000, "{} bytes were captured", captured.len());
    let words = readable(&captured);
    ensure!(words.len() < READABLE_MAX, "readable: {}", String::from_utf8_lossy(words));
    Ok(())
}

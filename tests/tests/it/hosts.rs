//! A fleet on five hosts: the cluster secret admits them, and a host without it receives nothing.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cairn_harness::{Cli, Process, exit, slot};
use cairn_tests::agent::Agent;
use cairn_tests::check::until;
use cairn_tests::etcd;
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role, small_rules};
use cairn_tests::network::Network;
use cairn_tests::rules::Rules;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use serde_json::Value;
use tempfile::TempDir;

use crate::BINARY;

const HOSTS: u8 = 5;
const ETCD_HOSTS: u8 = 3;
/// An extra host that has everything except the cluster secret.
const OUTSIDER: u8 = 6;
/// Threshold for plaintext. A printable run of this length occurs once in 10^10 random bytes.
const PRINTABLE_MAX: usize = 24;

/// Hosts are numbered from 1, so host N runs agent N - 1.
struct Hosts {
    fleet: Fleet,
    network: Network,
}

impl Hosts {
    async fn new() -> Result<Hosts> {
        let (network, directory) = (Network::new(OUTSIDER)?, TempDir::with_prefix("cairn-hosts-")?);
        let endpoint = |host| format!("https://{}:2379", network.address(host));
        let endpoints: Vec<_> = (1..=ETCD_HOSTS).map(endpoint).collect();
        let tls =
            [("CA", "ca.pem"), ("CERT", "etcd.pem"), ("KEY", "etcd.key")].map(|(kind, file)| {
                format!("CAIRN_ETCD_{kind}_FILE={}", directory.path().join(file).display())
            });
        let builder = Fleet::builder(package_binary(directory.path())?).directory(directory);
        let builder = builder.external_etcd(&["--etcd", &endpoints.join(",")]).settings(&tls);
        Ok(Hosts { fleet: builder.build().await?, network })
    }

    fn cli(&self, host: u8) -> Result<Cli> {
        self.fleet.cli(usize::from(host - 1))
    }

    async fn status(&self, host: u8) -> Result<Value> {
        self.cli(host)?.json("status").await
    }

    /// Waits until a host's status satisfies `predicate`.
    async fn until(&self, host: u8, goal: &str, predicate: impl Fn(&Value) -> bool) -> Result<()> {
        let mut status = Value::Null;
        let reached = until(goal, async || {
            status = self.status(host).await?;
            Ok(predicate(&status))
        });
        reached.await.with_context(|| format!("host {host}: {status:#}"))
    }

    /// Prepares the next host's agent with the public keys, `secrets` and host 1 as its only seed.
    async fn prepare(&mut self, host: u8, secrets: &[&str]) -> Result<&mut Agent> {
        let trust = format!("{host}.trust");
        self.fleet.copy_trust_once(&trust, secrets)?;
        let gossip = |host| SocketAddr::from((self.network.address(host), 7601));
        let node = Node::new(Role::Controller, &[CHANNEL]).name(&format!("host-{host}"));
        let node = node.trust(&trust).on_host(self.network.enter(Some(host)), gossip(host));
        let agent = self.fleet.prepare(node).await?;
        self.fleet.agents[agent].set_seeds(vec![gossip(1)]);
        Ok(&mut self.fleet.agents[agent])
    }

    /// Writes a CA and one certificate, which etcd's servers and clients share.
    fn issue_etcd_cert(&self) -> Result<()> {
        let (ca_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
        let mut issuer = CertificateParams::new(Vec::new())?;
        issuer.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        std::fs::write(self.fleet.path("ca.pem"), issuer.self_signed(&ca_key)?.pem())?;
        let names: Vec<_> =
            (1..=ETCD_HOSTS).map(|host| self.network.address(host).to_string()).collect();
        let mut params = CertificateParams::new(names)?;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &Issuer::new(issuer, ca_key))?;
        std::fs::write(self.fleet.path("etcd.pem"), certificate.pem())?;
        std::fs::write(self.fleet.path("etcd.key"), key.serialize_pem())?;
        Ok(())
    }

    fn start_etcd(&self, host: u8) -> Result<Process> {
        let url = |host, port| format!("https://{}:{port}", self.network.address(host));
        let members: Vec<_> =
            (1..=ETCD_HOSTS).map(|host| format!("etcd-{host}={}", url(host, 2380))).collect();
        let (name, client, peer) = (format!("etcd-{host}"), url(host, 2379), url(host, 2380));
        let mut etcd = self.network.enter(Some(host)).arg(etcd::program()?);
        for prefix in ["--", "--peer-"] {
            for (flag, file) in
                [("trusted-ca", "ca.pem"), ("cert", "etcd.pem"), ("key", "etcd.key")]
            {
                etcd = etcd.arg(format!("{prefix}{flag}-file")).arg(self.fleet.path(file));
            }
        }
        etcd.args(&["--name", &name, "--initial-cluster", &members.join(",")])
            .args(&["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(&["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args("--client-cert-auth --peer-client-cert-auth --data-dir")
            .spawn(&[self.fleet.path(&name)])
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

/// Returns the longest run of printable ASCII in `bytes`.
fn longest_printable(bytes: &[u8]) -> &[u8] {
    let runs = bytes.split(|byte| !byte.is_ascii_graphic() && *byte != b' ');
    runs.max_by_key(|run| run.len()).unwrap_or_default()
}

/// Packages the binary under test, and returns the path of the packaged copy.
fn package_binary(into: &Path) -> Result<PathBuf> {
    let mut package = std::process::Command::new(env!("CARGO"));
    package.current_dir(env!("CARGO_MANIFEST_DIR")).args(["xtask", "package", "tar"]);
    let output = package.args(["--binary", BINARY, "--into"]).arg(into).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(into.join("tree/usr/bin/cairn"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root, etcd and ip"]
async fn hosts_with_secret_join_and_outsider_receives_nothing() -> Result<()> {
    let _slot = slot::take();
    let mut hosts = Hosts::new().await?;
    let capture = hosts.network.enter(None).arg(env!("CARGO_BIN_EXE_capture"));
    let mut capture = capture.spawn(&[hosts.fleet.path("captured")])?;
    capture.line(|_| true).await?;
    hosts.issue_etcd_cert()?;
    let _etcd = (1..=ETCD_HOSTS).map(|host| hosts.start_etcd(host)).collect::<Result<Vec<_>>>()?;
    for host in 1..=HOSTS {
        hosts.prepare(host, &["cluster.key"]).await?.start().await?;
    }
    for host in 1..=HOSTS {
        let all = |status: &Value| status["members"].as_array().is_some_and(|all| all.len() == 4);
        hosts
            .until(host, "it has joined", |status| {
                all(status) && status["coordinator"]["reachable"] == true
            })
            .await?;
    }

    // Release, change a weight, and roll back.
    let release = async |hosts: &Hosts, rules: &Path, version: &str| {
        let rules = rules.to_str().context("a path")?;
        hosts.cli(2)?.ok(&["publish", rules, "--version", version]).await?;
        hosts.cli(3)?.ok(&["rollout", version, "--reason", "test"]).await
    };
    release(&hosts, &small_rules(), "1.0.0").await?;
    let rules = Rules::small(hosts.fleet.path("rules"))?.with_weight(800)?;
    release(&hosts, rules.folder(), "1.0.1").await?;
    hosts.cli(4)?.ok("rollback --reason test").await?;
    for host in 1..=HOSTS {
        hosts.until(host, "it has rolled back", serves("1.0.0")).await?;
    }

    // A partitioned host misses a release and an event, and keeps serving its version.
    hosts.network.set_link(HOSTS, false)?;
    hosts
        .cli(1)?
        .ok(&["events", "publish", "dragon.spawn", r#"{"name":"Ancalagon the Black"}"#])
        .await?;
    // The rollback quarantined 1.0.1, so `--override` is needed.
    hosts.cli(2)?.ok("rollout 1.0.1 --reason test --override").await?;
    for host in 1..HOSTS {
        hosts.until(host, "it serves the release", serves("1.0.1")).await?;
    }
    ensure!(serves("1.0.0")(&hosts.status(HOSTS).await?), "the partitioned host changed version");
    hosts.network.set_link(HOSTS, true)?;
    let seen = hosts.status(1).await?["vector"].clone();
    hosts
        .until(HOSTS, "it has caught up", |status| {
            serves("1.0.1")(status) && covers(&status["vector"], &seen)
        })
        .await?;

    // Neither the public keys alone nor another cluster's secret grant access.
    let refusal = hosts.prepare(OUTSIDER, &[]).await?.command().stderr(exit::USAGE, "").await?;
    ensure!(refusal.contains("cluster.key"), "{refusal}");
    let (fleet, outsider) = (&mut hosts.fleet, usize::from(OUTSIDER - 1));
    fleet.offline_cli().ok("keys new other").await?;
    let secret = fleet.path(format!("{OUTSIDER}.trust/cluster.key"));
    std::fs::copy(fleet.path("other/cluster.key"), secret)?;
    fleet.agents[outsider].start().await?;
    until("the outsider is rejected", async || Ok(fleet.log(outsider)?.contains("reject"))).await?;
    let status = hosts.status(OUTSIDER).await?;
    ensure!(status["members"].as_array().is_some_and(Vec::is_empty), "{status:#}");
    ensure!(status["channels"][0]["active"].is_null(), "{status:#}");

    drop(capture);
    let captured = std::fs::read(hosts.fleet.path("captured"))?;
    ensure!(captured.len() > 500_000, "{} bytes were captured", captured.len());
    let text = longest_printable(&captured);
    ensure!(text.len() < PRINTABLE_MAX, "readable: {}", String::from_utf8_lossy(text));
    Ok(())
}

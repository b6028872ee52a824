//! The fixture of the release tests: an API server with the `cairn` chart, a fleet and its bridges.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::signal::Signal;
use cairn_harness::{Cli, Process, http};
use cairn_tests::check::until;
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role, small_rules};
use serde_json::Value;
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::Cluster;
use super::{Helm, charts, program};
use crate::BINARY;

/// Long enough that only a bug reaches it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
pub(super) const VERSIONS: [&str; 2] = ["1.0.0", "1.1.0"];
pub(super) const NAMESPACE: [&str; 2] = ["--namespace", "games"];
pub(super) const OBJECT: &str = "rulesetrelease/rules";
/// The exit code with which a server postpones its reload.
pub(super) const BUSY_EXIT_CODE: u8 = 75;

/// Three agents with two published versions, and a bridge with only the RBAC permissions from the chart.
pub(super) struct TestEnv {
    helm: Helm,
    pub(super) cluster: Cluster,
    pub(super) fleet: Fleet,
    keys: PathBuf,
    bridges: Vec<Process>,
}

impl TestEnv {
    /// With `has_policy`, the bridge gets its own key and policy. Otherwise it uses an operator key.
    pub(super) async fn start(helm: Helm, has_policy: bool) -> Result<TestEnv> {
        let mut env = TestEnv::without_bridge(helm, has_policy).await?;
        env.start_bridge(0)?;
        Ok(env)
    }

    pub(super) async fn without_bridge(helm: Helm, has_policy: bool) -> Result<TestEnv> {
        let gates = r#"CAIRN_GATES={"crashes":{"command":"echo 0","max":0},"breached":{"command":"echo 1","max":0}}"#;
        let fleet = Fleet::builder(BINARY).etcd(&[]).seed(18).settings(&[gates]);
        let (cluster, fleet) = tokio::try_join!(Cluster::start(), fleet.start(3))?;
        let rules = small_rules().display().to_string();
        let trust = fleet.path("keys");
        let out = cluster.path("charts").display().to_string();
        for version in VERSIONS {
            fleet.cli(0)?.ok(&["publish", &rules, "--version", version]).await?;
            fleet.cli(0)?.ok(&["chart", "package", version, "--out", &out]).await?;
        }

        let mut keys = (trust.clone(), vec!["operator.key"]);
        if has_policy {
            let bridge_dir = fleet.path("bridge");
            let file = |name: &str| bridge_dir.join(name).display().to_string();
            let (dir, key, policy) =
                (trust.display().to_string(), file("bridge.key"), file("bridge.policy"));
            fleet
                .cli(0)?
                .ok(&["keys", "add", &dir, "bridge", "--role", "bridge", "--out", &key])
                .await?;
            let allow = ["keys", "allow", &dir, "bridge", "--channel", CHANNEL, "--out", &policy];
            fleet.cli(0)?.ok(&[&allow[..], &["--publisher", "publisher"]].concat()).await?;
            fleet.cli(0)?.ok(&["keys", "send", &dir]).await?;
            keys = (bridge_dir, vec!["bridge.key", "bridge.policy"]);
        }

        cluster.kubectl_ok(&["create", "namespace", "games"]).await?;
        let secret = async |name: &str, dir: &Path, files: &[&str]| {
            let files =
                files.iter().map(|file| format!("--from-file={}", dir.join(file).display()));
            let arguments = ["create", "secret", "generic", name, "--namespace", "games"];
            let arguments: Vec<String> =
                arguments.into_iter().map(str::to_owned).chain(files).collect();
            cluster.kubectl_ok(&arguments.iter().map(String::as_str).collect::<Vec<_>>()).await
        };
        let chart = charts().join("cairn").display().to_string();
        let settings = [
            "channels={treasure_hunt/prod}",
            "trust.secret=cairn-trust",
            "etcd.endpoints={http://etcd.cairn:2379}",
            "bridge.secret=cairn-bridge",
        ]
        .join(",");
        let install = [&["install", "cairn", &chart, "--set", &settings], &NAMESPACE[..]].concat();
        // A missing secret must fail the installation immediately, instead of leaving pods pending.
        let agent_files = ["root.pub", "keys.list", "cluster.key", "controller.key"];
        secret("cairn-trust", &trust, &agent_files).await?;
        let refused = cluster.helm(helm, &install).output().await?;
        let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
        ensure!(!refused.status.success() && stderr.contains("\"cairn-bridge\""), "{stderr}");
        secret("cairn-bridge", &keys.0, &keys.1).await?;
        cluster.helm_ok(helm, &install).await?;

        let token = [&["create", "token", "cairn-bridge"], &NAMESPACE[..]].concat();
        std::fs::write(cluster.path("token"), cluster.kubectl_ok(&token).await?)?;
        Ok(TestEnv { helm, cluster, fleet, keys: keys.0, bridges: Vec::new() })
    }

    /// Publishes further versions, and packages their charts.
    pub(super) async fn publish(&self, versions: &[&str]) -> Result<()> {
        self.publish_from(&small_rules(), versions).await
    }

    /// Likewise, each with its number in the file `conf/version`.
    pub(super) async fn publish_with_file(&self, versions: &[&str]) -> Result<()> {
        let (rules, conf) = (self.fleet.path("with-file/rules"), self.fleet.path("with-file/conf"));
        [&rules, &conf].into_iter().try_for_each(std::fs::create_dir_all)?;
        for file in std::fs::read_dir(small_rules())? {
            let file = file?;
            std::fs::copy(file.path(), rules.join(file.file_name()))?;
        }
        std::fs::write(rules.join("files.rules.hcl"), "files \"conf\" { from = \"../conf\" }\n")?;
        for version in versions {
            std::fs::write(conf.join("version"), version)?;
            self.publish_from(&rules, &[version]).await?;
        }
        Ok(())
    }

    async fn publish_from(&self, rules: &Path, versions: &[&str]) -> Result<()> {
        let [rules, out] =
            [rules, &self.cluster.path("charts")].map(|one| one.display().to_string());
        for version in versions {
            self.fleet.cli(0)?.ok(&["publish", &rules, "--version", version]).await?;
            self.fleet.cli(0)?.ok(&["chart", "package", version, "--out", &out]).await?;
        }
        Ok(())
    }

    /// Adds a host whose reload command exits with `exit_code` while the returned file exists.
    pub(super) async fn start_host(&mut self, name: &str, exit_code: u8) -> Result<PathBuf> {
        let (marker, files) = (self.fleet.path("cannot-reload"), self.fleet.path("files"));
        let settings = [
            format!("CAIRN_FILES={}", files.display()),
            format!("CAIRN_ON_ACTIVATE=test ! -e {} || exit {exit_code}", marker.display()),
            format!("CAIRN_BUSY_EXIT_CODE={BUSY_EXIT_CODE}"),
        ];
        let node = Node::new(Role::SeedsOnly, &[CHANNEL]).name(name);
        let host =
            self.fleet.prepare(node.settings(&settings.each_ref().map(String::as_str))).await?;
        self.fleet.start(host).await?;
        Ok(marker)
    }

    /// Starts a bridge beside the agent with this index.
    pub(super) fn start_bridge(&mut self, agent: usize) -> Result<()> {
        let TestEnv { cluster, fleet, keys, .. } = &*self;
        let bridge = Cli::new(BINARY)
            .args(&["bridge", "--kube", &cluster.url()])
            .arg("--kube-token")
            .arg(cluster.path("token"))
            .arg("--kube-ca")
            .arg(cluster.ca_file())
            .arg("--keys")
            .arg(keys)
            .agent(fleet.agents[agent].endpoint()?)
            .env_remove("RUST_LOG")
            .log(cluster.path("bridge.log"))
            .spawn(&NAMESPACE)?;
        self.bridges.push(bridge);
        Ok(())
    }

    pub(super) async fn kill_bridges(&mut self) -> Result<()> {
        for mut bridge in self.bridges.drain(..) {
            bridge.stop(Signal::KILL).await?;
        }
        Ok(())
    }

    /// The log of all bridges.
    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(self.cluster.path("bridge.log")).unwrap_or_default()
    }

    pub(super) async fn until(
        &self,
        label: &str,
        is_reached: impl AsyncFn() -> Result<bool>,
    ) -> Result<()> {
        until(label, is_reached)
            .await
            .with_context(|| format!("the bridges logged:\n{}", self.log()))
    }

    /// Waits until the status of an object's current generation has this reason, and returns the object.
    pub(super) async fn await_reason(&self, object: &str, reason: &str) -> Result<Value> {
        let read = async || -> Result<Value> {
            Ok(serde_json::from_str(&self.kubectl(&["get", object, "-o", "json"]).await?)?)
        };
        let is_reached = async || Ok(current_reason(&read().await?) == Some(reason));
        match self.until(reason, is_reached).await {
            Ok(()) => read().await,
            Err(error) => Err(error.context(read().await?["status"].to_string())),
        }
    }

    /// Records every state of an existing object from now on.
    pub(super) async fn record(&self, object: &str) -> Result<Recording> {
        let path = self.cluster.path("recording.json");
        let arguments = [&["get", object, "--watch", "-o", "json"], &NAMESPACE[..]].concat();
        let mut watch = self.cluster.command(program("CAIRN_KUBECTL"), &arguments);
        let recording = Recording { _watch: watch.stdout(File::create(&path)?).spawn()?, path };
        self.until("the watch starts", async || Ok(!recording.states()?.is_empty())).await?;
        Ok(recording)
    }

    pub(super) async fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.cluster.kubectl_ok(&[arguments, &NAMESPACE[..]].concat()).await
    }

    pub(super) fn chart(&self, version: &str) -> String {
        self.cluster.path(&format!("charts/treasure_hunt-{version}.tgz")).display().to_string()
    }

    pub(super) async fn helm(&self, arguments: &[&str]) -> Result<String> {
        self.cluster.helm_ok(self.helm, &[arguments, &NAMESPACE[..]].concat()).await
    }

    pub(super) async fn release(&self, version: &str) -> Result<String> {
        self.helm(&["upgrade", "--install", "rules", &self.chart(version)]).await
    }

    pub(super) async fn patch(&self, patch: &str) -> Result<String> {
        let arguments = ["patch", OBJECT, "--type", "merge", "--patch", patch];
        self.cluster.kubectl_ok(&[&arguments, &NAMESPACE[..]].concat()).await
    }

    /// Waits until every agent serves this version.
    pub(super) async fn await_live(&self, version: &str) -> Result<()> {
        let all = async {
            for agent in &self.fleet.agents {
                let path = format!("/v1/ruleset?channel={CHANNEL}");
                loop {
                    let response = http::send(agent.api()?, "GET", &path, &[], "").await?;
                    if response.status == 200 && response.json()?["version"] == version {
                        break;
                    }
                    sleep(POLL_INTERVAL).await;
                }
            }
            Ok(())
        };
        timeout(TIMEOUT, all).await.with_context(|| {
            format!("{version} is not live; the bridges logged:\n{}", self.log())
        })?
    }

    /// Applies `change`, then waits until every agent serves `version` and the object is `Ready`.
    pub(super) async fn apply(
        &self,
        label: &str,
        change: impl Future<Output = Result<String>>,
        version: &str,
    ) -> Result<()> {
        let started = Instant::now();
        let changed = async {
            change.await?;
            anyhow::Ok(started.elapsed())
        };
        let served = async {
            self.await_live(version).await?;
            anyhow::Ok(started.elapsed())
        };
        let (changed, served) =
            tokio::try_join!(changed, served).with_context(|| label.to_owned())?;
        // Timings, visible with `--nocapture`.
        eprintln!("{:?}: {label}: the command took {changed:?}, all agents {served:?}", self.helm);
        let wait = ["wait", OBJECT, "--for", "condition=Ready", "--timeout", "30s"];
        self.cluster.kubectl_ok(&[&wait, &NAMESPACE[..]].concat()).await.map(drop)
    }

    /// Returns one field of every generation of the channel, newest first.
    pub(super) async fn history(&self, name: &str) -> Result<Vec<String>> {
        let history = self.fleet.cli(1)?.json("history").await?;
        let steps = history["generations"].as_array().context("no generations")?;
        Ok(steps.iter().map(|step| step[name].as_str().unwrap_or_default().to_owned()).collect())
    }

    /// Returns the versions that the channel has named, oldest first.
    pub(super) async fn versions(&self) -> Result<Vec<String>> {
        let mut versions = self.history("version").await?;
        versions.reverse();
        versions.dedup();
        Ok(versions)
    }

    pub(super) async fn status(&self, path: &str) -> Result<String> {
        let arguments = ["get", OBJECT, "-o", &format!("jsonpath={path}")];
        self.cluster.kubectl_ok(&[&arguments, &NAMESPACE[..]].concat()).await
    }
}

/// The states that an object has had.
pub(super) struct Recording {
    _watch: Child,
    path: PathBuf,
}

impl Recording {
    /// Returns the states, oldest first, omitting a state that kubectl is still printing.
    pub(super) fn states(&self) -> Result<Vec<Value>> {
        let text = std::fs::read(&self.path)?;
        Ok(serde_json::Deserializer::from_slice(&text).into_iter().map_while(Result::ok).collect())
    }
}

pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    object["status"]["conditions"].as_array()?.iter().find(|one| one["type"] == kind)
}

/// The reason of the `Ready` condition, unless the status is that of an earlier generation.
pub(super) fn current_reason(object: &Value) -> Option<&str> {
    let is_current = object["status"]["observedGeneration"] == object["metadata"]["generation"];
    condition(object, "Ready").filter(|_| is_current)?["reason"].as_str()
}

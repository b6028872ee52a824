//! The fixture of the release tests: an API server with the `cairn` chart, a fleet and its bridges.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::signal::Signal;
use cairn_harness::{Cli, Process, http};
use cairn_tests::check::until;
use cairn_tests::fleet::{CHANNEL, Fleet, example};
use serde_json::Value;
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::Cluster;
use super::{Helm, charts, program};
use crate::BINARY;

/// Long enough that only a bug runs into it.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// Between two questions to a process that cannot be waited for otherwise.
const ASK_AGAIN: Duration = Duration::from_millis(5);
pub(super) const VERSIONS: [&str; 2] = ["1.0.0", "1.1.0"];
/// In which everything is installed.
pub(super) const NAMESPACE: [&str; 2] = ["--namespace", "games"];
pub(super) const OBJECT: &str = "rulesetrelease/rules";

/// Three agents with two published versions, and a bridge with exactly the rights that the chart gives it.
pub(super) struct Scene {
    with: Helm,
    pub(super) cluster: Cluster,
    pub(super) fleet: Fleet,
    keys: PathBuf,
    bridges: Vec<Process>,
}

impl Scene {
    /// The bridge has a key and a policy of its own, or else an operator's key.
    pub(super) async fn start(with: Helm, has_policy: bool) -> Result<Scene> {
        let mut scene = Scene::without_bridge(with, has_policy).await?;
        scene.start_bridge(0)?;
        Ok(scene)
    }

    pub(super) async fn without_bridge(with: Helm, has_policy: bool) -> Result<Scene> {
        let (cluster, fleet) =
            tokio::try_join!(Cluster::start(), Fleet::builder(BINARY).etcd(&[]).seed(18).start(3))?;
        let rules = example().display().to_string();
        let trust = fleet.path("keys");
        let out = cluster.path("charts").display().to_string();
        for version in VERSIONS {
            fleet.cli(0)?.ok(&["publish", &rules, "--version", version]).await?;
            fleet.cli(0)?.ok(&["chart", "package", version, "--out", &out]).await?;
        }

        let mut keys = (trust.clone(), vec!["operator.key"]);
        if has_policy {
            let own = fleet.path("bridge");
            let file = |name: &str| own.join(name).display().to_string();
            let (dir, key, policy) =
                (trust.display().to_string(), file("bridge.key"), file("bridge.policy"));
            fleet
                .cli(0)?
                .ok(&["keys", "add", &dir, "bridge", "--role", "bridge", "--out", &key])
                .await?;
            let allow = ["keys", "allow", &dir, "bridge", "--channel", CHANNEL, "--out", &policy];
            fleet.cli(0)?.ok(&[&allow[..], &["--publisher", "publisher"]].concat()).await?;
            fleet.cli(0)?.ok(&["keys", "send", &dir]).await?;
            keys = (own, vec!["bridge.key", "bridge.policy"]);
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
        // A secret that is not there is said at once, and not by pods that wait for ever.
        let of_agents = ["root.pub", "keys.list", "cluster.key", "controller.key"];
        secret("cairn-trust", &trust, &of_agents).await?;
        let refused = cluster.helm(with, &install).output().await?;
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        ensure!(!refused.status.success() && said.contains("\"cairn-bridge\""), "{said}");
        secret("cairn-bridge", &keys.0, &keys.1).await?;
        cluster.helm_ok(with, &install).await?;

        let token = [&["create", "token", "cairn-bridge"], &NAMESPACE[..]].concat();
        std::fs::write(cluster.path("token"), cluster.kubectl_ok(&token).await?)?;
        Ok(Scene { with, cluster, fleet, keys: keys.0, bridges: Vec::new() })
    }

    /// Starts a bridge beside the agent with this index.
    pub(super) fn start_bridge(&mut self, agent: usize) -> Result<()> {
        let Scene { cluster, fleet, keys, .. } = &*self;
        let bridge = Cli::new(BINARY)
            .args(&["bridge", "--kube", &cluster.url()])
            .arg("--kube-token")
            .arg(cluster.path("token"))
            .arg("--kube-ca")
            .arg(cluster.authority())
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

    /// Polls until `is_reached` returns true.
    pub(super) async fn until(
        &self,
        what: &str,
        is_reached: impl AsyncFn() -> Result<bool>,
    ) -> Result<()> {
        until(what, is_reached)
            .await
            .with_context(|| format!("the bridges logged:\n{}", self.log()))
    }

    /// Waits until the status of an object's current generation has this reason, and returns the object.
    pub(super) async fn reaches(&self, object: &str, reason: &str) -> Result<Value> {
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
        self.cluster.helm_ok(self.with, &[arguments, &NAMESPACE[..]].concat()).await
    }

    pub(super) async fn release(&self, version: &str) -> Result<String> {
        self.helm(&["upgrade", "--install", "rules", &self.chart(version)]).await
    }

    pub(super) async fn patch(&self, patch: &str) -> Result<String> {
        let arguments = ["patch", OBJECT, "--type", "merge", "--patch", patch];
        self.cluster.kubectl_ok(&[&arguments, &NAMESPACE[..]].concat()).await
    }

    /// Waits until every agent answers with this version.
    pub(super) async fn serves(&self, version: &str) -> Result<()> {
        let all = async {
            for agent in &self.fleet.agents {
                let path = format!("/v1/ruleset?channel={CHANNEL}");
                loop {
                    let answer = http::send(agent.api()?, "GET", &path, &[], "").await?;
                    if answer.status == 200 && answer.json()?["version"] == version {
                        break;
                    }
                    sleep(ASK_AGAIN).await;
                }
            }
            Ok(())
        };
        timeout(PATIENCE, all).await.with_context(|| {
            format!("{version} is not live; the bridges logged:\n{}", self.log())
        })?
    }

    /// Changes something, waits until every agent follows and the object says so.
    pub(super) async fn brings(
        &self,
        what: &str,
        change: impl Future<Output = Result<String>>,
        version: &str,
    ) -> Result<()> {
        let begun = Instant::now();
        let changed = async {
            change.await?;
            anyhow::Ok(begun.elapsed())
        };
        let served = async {
            self.serves(version).await?;
            anyhow::Ok(begun.elapsed())
        };
        let (changed, served) =
            tokio::try_join!(changed, served).with_context(|| what.to_owned())?;
        // Figures, for who runs it with --nocapture.
        eprintln!("{:?}: {what}: the command took {changed:?}, all agents {served:?}", self.with);
        let wait = ["wait", OBJECT, "--for", "condition=Ready", "--timeout", "30s"];
        self.cluster.kubectl_ok(&[&wait, &NAMESPACE[..]].concat()).await.map(drop)
    }

    /// One thing about every generation of the channel, newest first.
    pub(super) async fn history(&self, name: &str) -> Result<Vec<String>> {
        let history = self.fleet.cli(1)?.json("history").await?;
        let steps = history["generations"].as_array().context("no generations")?;
        Ok(steps.iter().map(|step| step[name].as_str().unwrap_or_default().to_owned()).collect())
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
    /// Oldest first, without one that kubectl is still printing.
    pub(super) fn states(&self) -> Result<Vec<Value>> {
        let text = std::fs::read(&self.path)?;
        Ok(serde_json::Deserializer::from_slice(&text).into_iter().map_while(Result::ok).collect())
    }
}

/// The condition of this type.
pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    object["status"]["conditions"].as_array()?.iter().find(|one| one["type"] == kind)
}

/// The reason of the `Ready` condition, unless the status is that of an earlier generation.
pub(super) fn current_reason(object: &Value) -> Option<&str> {
    let is_current = object["status"]["observedGeneration"] == object["metadata"]["generation"];
    condition(object, "Ready").filter(|_| is_current)?["reason"].as_str()
}

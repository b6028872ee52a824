//! Rollouts and rollbacks with Helm and kubectl, through the bridge, to running agents.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use cairn_tests::fleet::{CHANNEL, Fleet, example};
use cairn_tests::http;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::Cluster;
use super::{Helm, charts};

/// Long enough that only a bug runs into it.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two questions to a process that cannot be waited for otherwise.
const ASK_AGAIN: Duration = Duration::from_millis(5);
const VERSIONS: [&str; 2] = ["1.0.0", "1.1.0"];
/// In which everything is installed.
const NAMESPACE: [&str; 2] = ["--namespace", "games"];
const OBJECT: &str = "rulesetrelease/rules";

/// Three agents with two published versions, and a bridge with exactly the rights that the chart gives it.
struct Scene {
    with: Helm,
    cluster: Cluster,
    fleet: Fleet,
    _bridge: Child,
}

impl Scene {
    /// The bridge has a key and a policy of its own, or else an operator's key.
    async fn start(with: Helm, has_policy: bool) -> Result<Scene> {
        let binary = PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test"));
        let (cluster, fleet) =
            tokio::try_join!(Cluster::start(), Fleet::start(&binary, 3, 18, &[]))?;
        let rules = example().display().to_string();
        let trust = fleet.directory().join("trust");
        let out = cluster.path("charts").display().to_string();
        for version in VERSIONS {
            fleet.cairn_ok(0, &["publish", &rules, "--version", version]).await?;
            fleet.cairn_ok(0, &["chart", "package", version, "--out", &out]).await?;
        }

        let mut keys = (trust.clone(), vec!["operator.key"]);
        if has_policy {
            let own = fleet.directory().join("bridge");
            let file = |name: &str| own.join(name).display().to_string();
            let (dir, key, policy) =
                (trust.display().to_string(), file("bridge.key"), file("bridge.policy"));
            fleet
                .cairn_ok(0, &["keys", "add", &dir, "bridge", "--role", "bridge", "--out", &key])
                .await?;
            let allow = ["keys", "allow", &dir, "bridge", "--channel", CHANNEL, "--out", &policy];
            fleet.cairn_ok(0, &[&allow[..], &["--publisher", "publisher"]].concat()).await?;
            fleet.cairn_ok(0, &["keys", "send", &dir]).await?;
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
        let log = std::fs::File::create(cluster.path("bridge.log"))?;
        let bridge = Command::new(&binary)
            .args(["bridge", "--kube", &cluster.url(), "--namespace", "games"])
            .arg("--kube-token")
            .arg(cluster.path("token"))
            .arg("--kube-ca")
            .arg(cluster.authority())
            .arg("--keys")
            .arg(&keys.0)
            .env("CAIRN_ADDR", format!("http://{}", fleet.agents[0].api()?))
            .stdin(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?;
        Ok(Scene { with, cluster, fleet, _bridge: bridge })
    }

    fn chart(&self, version: &str) -> String {
        self.cluster.path(&format!("charts/treasure_hunt-{version}.tgz")).display().to_string()
    }

    async fn helm(&self, arguments: &[&str]) -> Result<String> {
        self.cluster.helm_ok(self.with, &[arguments, &NAMESPACE[..]].concat()).await
    }

    async fn release(&self, version: &str) -> Result<String> {
        self.helm(&["upgrade", "--install", "rules", &self.chart(version)]).await
    }

    async fn patch(&self, patch: &str) -> Result<String> {
        let arguments = ["patch", OBJECT, "--type", "merge", "--patch", patch];
        self.cluster.kubectl_ok(&[&arguments, &NAMESPACE[..]].concat()).await
    }

    /// Waits until every agent answers with this version.
    async fn serves(&self, version: &str) -> Result<()> {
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
            let log = std::fs::read_to_string(self.cluster.path("bridge.log")).unwrap_or_default();
            format!("{version} is not live; the bridge said:\n{log}")
        })?
    }

    /// Changes something, waits until every agent follows and the object says so.
    async fn brings(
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
    async fn history(&self, name: &str) -> Result<Vec<String>> {
        let text = self.fleet.cairn_ok(1, &["history", "-o", "json"]).await?;
        let history: Value = serde_json::from_str(&text)?;
        let steps = history["generations"].as_array().context("no generations")?;
        Ok(steps.iter().map(|step| step[name].as_str().unwrap_or_default().to_owned()).collect())
    }

    async fn status(&self, path: &str) -> Result<String> {
        let arguments = ["get", OBJECT, "-o", &format!("jsonpath={path}")];
        self.cluster.kubectl_ok(&[&arguments, &NAMESPACE[..]].concat()).await
    }
}

async fn every_way_back(with: Helm) -> Result<()> {
    let scene = Scene::start(with, true).await?;
    let [old, new] = VERSIONS;
    scene.brings("helm install", scene.release(old), old).await?;
    scene.brings("helm upgrade", scene.release(new), new).await?;
    scene.brings("helm upgrade to the older chart", scene.release(old), old).await?;
    scene.brings("helm upgrade", scene.release(new), new).await?;
    scene.brings("helm rollback", scene.helm(&["rollback", "rules"]), old).await?;
    scene.brings("helm rollback", scene.helm(&["rollback", "rules"]), new).await?;
    let patch = r#"{"spec":{"override":{"version":"1.0.0","reason":"drops twice"}}}"#;
    scene.brings("kubectl patch", scene.patch(patch), old).await?;
    // Helm does not know of it, and leaves it alone.
    scene.release(new).await?;
    ensure!(scene.status("{.status.desired}").await? == old, "Helm overruled the override");
    scene.brings("kubectl patch back", scene.patch(r#"{"spec":{"override":null}}"#), new).await?;

    let counts = scene.status("{.status.active} {.status.rejected} {.status.nodes}").await?;
    ensure!(counts == "3 0 3", "{counts}");
    // Each change is one generation, with who made it and why.
    let versions = scene.history("version").await?;
    ensure!(versions == [new, old, new, old, new, old, new, old], "{versions:?}");
    let actors = scene.history("actor").await?;
    ensure!(actors[1] == "kubectl-patch" && actors[7] == "helm", "{actors:?}");
    let reasons = scene.history("reason").await?;
    ensure!(reasons[1].starts_with("drops twice [games/rules"), "{reasons:?}");
    Ok(())
}

async fn whatever_is_broken(with: Helm) -> Result<()> {
    let mut scene = Scene::start(with, false).await?;
    let [old, new] = VERSIONS;
    scene.brings("helm install", scene.release(old), old).await?;
    scene.brings("helm upgrade", scene.release(new), new).await?;

    // A version that a person went back from stays away, whatever asks for it anew.
    scene.fleet.cairn_ok(0, &["rollback", "--reason", "drops twice"]).await?;
    scene.serves(old).await?;
    let label = ["label", OBJECT, "team=loot"];
    scene.cluster.kubectl_ok(&[&label, &NAMESPACE[..]].concat()).await?;
    let stalled = ["wait", OBJECT, "--for", "condition=Stalled", "--timeout", "30s"];
    scene.cluster.kubectl_ok(&[&stalled, &NAMESPACE[..]].concat()).await?;
    scene.brings("helm rollback", scene.helm(&["rollback", "rules"]), old).await?;
    scene.release(new).await?;
    scene.cluster.kubectl_ok(&[&stalled, &NAMESPACE[..]].concat()).await?;
    let why = scene.status(r#"{.status.conditions[?(@.type=="Ready")].message}"#).await?;
    ensure!(why.contains("drops twice"), "{why}");
    scene.serves(old).await?;
    let again = r#"{"spec":{"override":{"version":"1.1.0","reason":"was not it"}}}"#;
    scene.brings("an override with a reason", scene.patch(again), new).await?;
    scene.patch(r#"{"spec":{"override":null}}"#).await?;

    // A field of Helm's own that somebody patched: Helm 3 does not see it, Helm 4 refuses to go on.
    scene.brings("a patched field", scene.patch(r#"{"spec":{"version":"1.0.0"}}"#), old).await?;
    let force: &[&str] = match with {
        Helm::Three => &["--force"],
        Helm::Four => &["--server-side=true", "--force-conflicts"],
    };
    let chart = scene.chart(new);
    let upgrade = [&["upgrade", "rules", &chart], force].concat();
    scene.brings("helm upgrade by force", scene.helm(&upgrade), new).await?;

    // A Helm that is killed in the middle leaves a release that no upgrade gets past.
    let hooked = scene.hooked(old).await?;
    let upgrade = ["upgrade", "rules", &hooked];
    let mut killed = scene.cluster.helm(with, &[&upgrade, &NAMESPACE[..]].concat()).spawn()?;
    let pending = async {
        while !scene.helm(&["status", "rules"]).await?.contains("pending-upgrade") {
            sleep(ASK_AGAIN).await;
        }
        anyhow::Ok(())
    };
    timeout(PATIENCE, pending).await??;
    killed.kill().await?;
    ensure!(scene.release(old).await.is_err(), "Helm goes on after all");
    scene.helm(&["rollback", "rules", "--no-hooks"]).await?;
    scene.brings("helm upgrade after a killed one", scene.release(old), old).await?;

    // The API server hangs, then it is gone: the command line works, and is not overruled afterwards.
    scene.cluster.etcd.freeze()?;
    let to = async |version: &str| {
        scene
            .fleet
            .cairn_ok(0, &["rollback", "--to", version, "--reason", "Kubernetes is away"])
            .await
    };
    to(new).await?;
    scene.serves(new).await?;
    scene.cluster.etcd.thaw()?;
    scene.brings("helm upgrade after its etcd hung", scene.release(new), new).await?;
    scene.cluster.kill_server().await?;
    scene.fleet.cairn_ok(0, &["rollback", "--to", old, "--reason", "Kubernetes is gone"]).await?;
    scene.serves(old).await?;
    scene.cluster.start_server().await?;
    scene.brings("helm rollback after a restart", scene.helm(&["rollback", "rules"]), old).await?;

    // Nothing was released twice, and nothing that a person decided was undone.
    let versions = scene.history("version").await?;
    ensure!(versions == [old, new, old, new, old, new, old, new, old], "{versions:?}");
    Ok(())
}

impl Scene {
    /// The chart of a version with a hook, which no pod here ever runs: Helm waits for it.
    async fn hooked(&self, version: &str) -> Result<String> {
        const HOOK: &str = "apiVersion: batch/v1\nkind: Job\nmetadata:\n  name: slow\n  annotations: \
            {helm.sh/hook: pre-upgrade}\nspec: {template: {spec: {restartPolicy: Never, containers: \
            [{name: slow, image: slow}]}}}\n";
        let into = self.cluster.path("hooked");
        std::fs::create_dir_all(&into)?;
        let mut unpack = Command::new("tar");
        unpack.arg("-xzf").arg(self.chart(version)).arg("-C").arg(&into);
        ensure!(unpack.status().await?.success(), "the chart does not unpack");
        let chart = into.join("treasure_hunt");
        std::fs::write(chart.join("templates/hook.yaml"), HOOK)?;
        Ok(chart.display().to_string())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn every_way_back_works_with_helm_3() -> Result<()> {
    let _serial = deadline::lock();
    every_way_back(Helm::Three).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn every_way_back_works_with_helm_4() -> Result<()> {
    let _serial = deadline::lock();
    every_way_back(Helm::Four).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn helm_3_works_again_whatever_was_broken() -> Result<()> {
    let _serial = deadline::lock();
    whatever_is_broken(Helm::Three).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn helm_4_works_again_whatever_was_broken() -> Result<()> {
    let _serial = deadline::lock();
    whatever_is_broken(Helm::Four).await
}

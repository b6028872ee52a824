//! Rollouts and rollbacks with Helm and kubectl, through the bridge, to running agents.

use anyhow::{Result, ensure};
use cairn_harness::deadline;
use tokio::process::Command;

use super::Helm;
use super::scene::{NAMESPACE, OBJECT, Scene, VERSIONS};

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
    let held = scene.status(r#"{.status.conditions[?(@.type=="Overridden")].message}"#).await?;
    ensure!(held.contains("spec.override holds back 1.1.0"), "{held}");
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
    scene.fleet.cli(0)?.ok(&["rollback", "--reason", "drops twice"]).await?;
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
    let is_pending =
        async || Ok(scene.helm(&["status", "rules"]).await?.contains("pending-upgrade"));
    scene.until("the upgrade is pending", is_pending).await?;
    killed.kill().await?;
    ensure!(scene.release(old).await.is_err(), "Helm goes on after all");
    scene.helm(&["rollback", "rules", "--no-hooks"]).await?;
    scene.brings("helm upgrade after a killed one", scene.release(old), old).await?;

    // The API server hangs, then it is gone: the command line works, and is not overruled afterwards.
    scene.cluster.etcd.freeze()?;
    let to = async |version: &str| {
        scene
            .fleet
            .cli(0)?
            .ok(&["rollback", "--to", version, "--reason", "Kubernetes is away"])
            .await
    };
    to(new).await?;
    scene.serves(new).await?;
    scene.cluster.etcd.thaw()?;
    scene.brings("helm upgrade after its etcd hung", scene.release(new), new).await?;
    scene.cluster.kill_server().await?;
    scene.fleet.cli(0)?.ok(&["rollback", "--to", old, "--reason", "Kubernetes is gone"]).await?;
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
#[ignore = "long: repeats the test of Helm 4"]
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

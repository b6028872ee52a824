//! Rollouts and rollbacks with Helm and kubectl, through the bridge, to running agents.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::Helm;
use super::fixture::{NAMESPACE, OBJECT, TestEnv, VERSIONS};

async fn check_rollback_methods(helm: Helm) -> Result<()> {
    let env = TestEnv::start(helm, true).await?;
    let [old, new] = VERSIONS;
    let [second, third, fix] = ["1.2.0", "1.3.0", "1.4.0"];
    env.publish(&[second, third, fix]).await?;
    env.apply("helm install", env.release(old), old).await?;
    env.apply("helm upgrade", env.release(new), new).await?;
    env.apply("helm upgrade to the older chart", env.release(old), old).await?;
    env.apply("helm upgrade", env.release(second), second).await?;
    env.apply("helm rollback", env.helm(&["rollback", "rules"]), old).await?;
    env.helm(&["rollback", "rules"]).await?;
    env.await_reason(OBJECT, "WentBack").await?;
    env.apply("helm upgrade", env.release(third), third).await?;
    let patch = r#"{"spec":{"override":{"version":"1.0.0","reason":"drops twice"}}}"#;
    env.apply("kubectl patch", env.patch(patch), old).await?;
    // Helm does not manage the override field, so an upgrade preserves it.
    env.release(fix).await?;
    env.await_reason(OBJECT, "VersionHidden").await?;
    ensure!(env.status("{.status.desired}").await? == old, "Helm overruled the override");
    let message = env.status(r#"{.status.conditions[?(@.type=="Overridden")].message}"#).await?;
    ensure!(message.contains("spec.override holds back 1.4.0"), "{message}");
    env.apply("kubectl patch back", env.patch(r#"{"spec":{"override":null}}"#), fix).await?;

    let counts = env.status("{.status.active} {.status.rejected} {.status.nodes}").await?;
    ensure!(counts == "3 0 3", "{counts}");
    // Each change is one generation, with an actor and a reason.
    let versions = env.history("version").await?;
    ensure!(versions == [fix, old, third, old, second, old, new, old], "{versions:?}");
    let actors = env.history("actor").await?;
    ensure!(actors[1] == "kubectl-patch" && actors[7] == "helm", "{actors:?}");
    let reasons = env.history("reason").await?;
    ensure!(reasons[1].starts_with("drops twice [games/rules"), "{reasons:?}");
    Ok(())
}

async fn check_recovery(helm: Helm) -> Result<()> {
    let mut env = TestEnv::start(helm, false).await?;
    let [old, new] = VERSIONS;
    env.apply("helm install", env.release(old), old).await?;
    env.apply("helm upgrade", env.release(new), new).await?;

    // A version that an operator rolled back stays quarantined, even if the object requests it again.
    env.fleet.cli(0)?.ok(&["rollback", "--reason", "drops twice"]).await?;
    env.await_live(old).await?;
    let label = ["label", OBJECT, "team=loot"];
    env.cluster.kubectl_ok(&[&label, &NAMESPACE[..]].concat()).await?;
    let stalled = ["wait", OBJECT, "--for", "condition=Stalled", "--timeout", "30s"];
    env.cluster.kubectl_ok(&[&stalled, &NAMESPACE[..]].concat()).await?;
    env.apply("helm rollback", env.helm(&["rollback", "rules"]), old).await?;
    env.release(new).await?;
    env.cluster.kubectl_ok(&[&stalled, &NAMESPACE[..]].concat()).await?;
    let message = env.status(r#"{.status.conditions[?(@.type=="Ready")].message}"#).await?;
    ensure!(message.contains("drops twice"), "{message}");
    env.await_live(old).await?;
    let patch = r#"{"spec":{"override":{"version":"1.1.0","reason":"false alarm"}}}"#;
    env.apply("an override with a reason", env.patch(patch), new).await?;
    env.patch(r#"{"spec":{"override":null}}"#).await?;

    // Patch a Helm-managed field: Helm 3 misses the change, and Helm 4 reports a conflict.
    env.apply("a patched field", env.patch(r#"{"spec":{"version":"1.0.0"}}"#), old).await?;
    let force: &[&str] = match helm {
        Helm::Three => &["--force"],
        Helm::Four => &["--server-side=true", "--force-conflicts"],
    };
    let fix = "1.2.0";
    env.publish(&[fix]).await?;
    let chart = env.chart(fix);
    let upgrade = [&["upgrade", "rules", &chart], force].concat();
    env.apply("forced helm upgrade", env.helm(&upgrade), fix).await?;

    env.apply("helm upgrade to the older chart", env.release(old), old).await?;

    // The API server hangs, then crashes. The CLI still works, and the bridge keeps its changes.
    env.cluster.etcd.freeze()?;
    let roll_back_to = async |version: &str| {
        env.fleet.cli(0)?.ok(&["rollback", "--to", version, "--reason", "Kubernetes is hung"]).await
    };
    roll_back_to(new).await?;
    env.await_live(new).await?;
    env.cluster.etcd.thaw()?;
    env.apply("helm upgrade after its etcd hung", env.release(new), new).await?;
    env.cluster.kill_server().await?;
    env.fleet
        .cli(0)?
        .ok(&["rollback", "--to", old, "--override", "--reason", "Kubernetes is down"])
        .await?;
    env.await_live(old).await?;
    env.cluster.start_server().await?;
    env.apply("helm rollback after a restart", env.helm(&["rollback", "rules"]), old).await?;

    // No version was released twice, and no operator decision was undone.
    let versions = env.history("version").await?;
    ensure!(versions == [old, new, old, fix, old, new, old, new, old], "{versions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: repeats the test of Helm 4"]
async fn all_rollback_methods_work_with_helm_3() -> Result<()> {
    let _slot = slot::take();
    check_rollback_methods(Helm::Three).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn all_rollback_methods_work_with_helm_4() -> Result<()> {
    let _slot = slot::take();
    check_rollback_methods(Helm::Four).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: repeats the test of Helm 4"]
async fn helm_3_recovers_from_failures() -> Result<()> {
    let _slot = slot::take();
    check_recovery(Helm::Three).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn helm_4_recovers_from_failures() -> Result<()> {
    let _slot = slot::take();
    check_recovery(Helm::Four).await
}

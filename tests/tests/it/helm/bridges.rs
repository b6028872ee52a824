//! The bridge as a Kubernetes controller: replicas, restarts and missing permissions.

use anyhow::{Result, ensure};
use cairn_harness::deadline;
use cairn_tests::fleet::{CHANNEL, example};

use super::Helm;
use super::scene::{OBJECT, Scene, VERSIONS, condition, current_reason};

/// Kills every agent and bridge, and removes the agents' state, as the deletion of their pods does.
async fn delete_pods(scene: &mut Scene) -> Result<()> {
    scene.kill_bridges().await?;
    scene.fleet.destroy_all().await
}

/// Starts each agent with its bridge. etcd hangs until the bridges have reported that on `object`.
async fn start_pods(scene: &mut Scene, object: &str) -> Result<()> {
    scene.fleet.etcd_server()?.freeze()?;
    for index in 0..scene.fleet.agents.len() {
        scene.fleet.agents[index].start().await?;
        scene.start_bridge(index)?;
    }
    let is_reported = async || {
        let object = serde_json::from_str(&scene.kubectl(&["get", object, "-o", "json"]).await?)?;
        Ok(current_reason(&object).is_some() && condition(&object, "Queued").is_some())
    };
    scene.until("a status without etcd", is_reported).await?;
    scene.fleet.etcd_server()?.thaw()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn three_bridges_release_each_change_once_across_the_loss_of_all_pods() -> Result<()> {
    let _serial = deadline::lock();
    let mut scene = Scene::without_bridge(Helm::Four, true).await?;
    let [old, new] = VERSIONS;
    scene.fleet.cli(0)?.ok(&["rollout", old, "--reason", "by hand"]).await?;

    // The operator's release is older than the object, although the new agents learn of it later.
    delete_pods(&mut scene).await?;
    scene.release(new).await?;
    let recording = scene.record(OBJECT).await?;
    start_pods(&mut scene, OBJECT).await?;
    scene.reaches(OBJECT, "Live").await?;

    // A second object shows when the new bridges run, and when they see the fleet.
    delete_pods(&mut scene).await?;
    let probe = "apiVersion: cairn.rules/v1\nkind: RulesetRelease\nmetadata: {name: probe}\n\
                 spec: {channel: treasure_hunt/prod, version: 9.0.0}\n";
    let file = scene.cluster.path("probe.yaml");
    std::fs::write(&file, probe)?;
    scene.kubectl(&["create", "--filename", &file.display().to_string()]).await?;
    start_pods(&mut scene, "rulesetrelease/probe").await?;
    scene.reaches("rulesetrelease/probe", "NotPublished").await?;
    scene.kubectl(&["delete", "rulesetrelease/probe"]).await?;

    for version in [old, new, old] {
        scene.release(version).await?;
        scene.reaches(OBJECT, "Live").await?;
    }
    let versions = scene.history("version").await?;
    ensure!(versions == [old, new, old, new, old], "{versions:?}");

    let mut live = None;
    for state in recording.states()? {
        let Some(reason) = current_reason(&state) else { continue };
        let generation = state["metadata"]["generation"].as_i64();
        ensure!(condition(&state, "Stalled").is_none(), "{state}");
        ensure!(reason == "Live" || live != generation, "Ready flapped: {state}");
        live = generation.filter(|_| reason == "Live");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_queued_release_survives_a_restart_unless_a_person_released_meanwhile() -> Result<()> {
    let _serial = deadline::lock();
    let mut scene = Scene::start(Helm::Four, true).await?;
    let ([old, new], rules) = (VERSIONS, example().display().to_string());
    scene.brings("helm install", scene.release(old), old).await?;
    for (version, by_hand, reason) in [("2.0.0", None, "Live"), ("3.0.0", Some(new), "Superseded")]
    {
        scene.patch(&format!(r#"{{"spec":{{"version":"{version}"}}}}"#)).await?;
        scene.reaches(OBJECT, "NotPublished").await?;
        scene.kill_bridges().await?;
        if let Some(other) = by_hand {
            scene.fleet.cli(0)?.ok(&["rollout", other, "--reason", "by hand"]).await?;
        }
        scene.fleet.cli(0)?.ok(&["publish", &rules, "--version", version]).await?;
        scene.start_bridge(0)?;
        scene.reaches(OBJECT, reason).await?;
    }
    let versions = scene.history("version").await?;
    ensure!(versions == [new, "2.0.0", old], "{versions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_rollout_returns_to_its_baseline_when_its_object_changes_or_is_deleted() -> Result<()> {
    let _serial = deadline::lock();
    let mut scene = Scene::start(Helm::Four, true).await?;
    let [old, new] = VERSIONS;
    scene.brings("helm install", scene.release(old), old).await?;
    let stage = async |scene: &Scene| {
        let rollout = r#""rollout":{"steps":["30%","60%"],"bake":"1h"}"#;
        let spec = format!(r#"{{"spec":{{"channel":"{CHANNEL}","version":"{new}",{rollout}}}}}"#);
        scene.patch(&spec).await?;
        scene.reaches(OBJECT, "InSteps").await
    };
    for patch in [r#"{"spec":{"version":"9.0.0"}}"#, r#"{"spec":{"channel":"other/prod"}}"#] {
        stage(&scene).await?;
        scene.patch(patch).await?;
        scene.serves(old).await?;
    }

    stage(&scene).await?;
    scene.kill_bridges().await?;
    // These push the bridge's directive out of the channel's record.
    for verb in ["pause", "resume", "promote", "freeze"] {
        scene.fleet.cli(0)?.ok(&["rollout", verb, "--reason", "by hand"]).await?;
    }
    scene.helm(&["uninstall", "rules", "--wait"]).await?;
    scene.start_bridge(1)?;
    scene.serves(old).await?;
    let is_withdrawn = async || Ok(scene.fleet.record(CHANNEL).await?["rollout"].is_null());
    scene.until("the rollout ends", is_withdrawn).await?;
    let channel = scene.fleet.record(CHANNEL).await?;
    ensure!(channel["frozen"] == true && channel["quarantined"][0].is_null(), "{channel}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_refused_status_update_is_logged_and_retried() -> Result<()> {
    let _serial = deadline::lock();
    let mut scene = Scene::without_bridge(Helm::Four, true).await?;
    let grant = async |scene: &Scene, name: &str, verbs: &str, resource: &str| {
        scene.kubectl(&["create", "role", name, "--verb", verbs, "--resource", resource]).await?;
        let account = "--serviceaccount=games:limited";
        scene.kubectl(&["create", "rolebinding", name, "--role", name, account]).await
    };
    scene.kubectl(&["create", "serviceaccount", "limited"]).await?;
    grant(&scene, "read", "get,list,watch", "rulesetreleases").await?;
    let token = scene.kubectl(&["create", "token", "limited"]).await?;
    std::fs::write(scene.cluster.path("token"), token)?;
    scene.start_bridge(0)?;

    scene.release(VERSIONS[0]).await?;
    scene.serves(VERSIONS[0]).await?;
    let is_warning = |line: &str| ["WARN", "status update", "403"].iter().all(|s| line.contains(s));
    scene.until("a warning", async || Ok(scene.log().lines().any(is_warning))).await?;
    grant(&scene, "write", "patch", "rulesetreleases/status").await?;
    scene.reaches(OBJECT, "Live").await.map(drop)
}

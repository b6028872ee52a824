//! The bridge as a Kubernetes controller: replicas, restarts and missing permissions.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use cairn_tests::fleet::{CHANNEL, small_rules};

use super::fixture::{OBJECT, TestEnv, VERSIONS, condition, current_reason};
use super::{Helm, charts};

/// Kills every agent and bridge, and removes the agents' state, as the deletion of their pods does.
async fn delete_pods(env: &mut TestEnv) -> Result<()> {
    env.kill_bridges().await?;
    env.fleet.destroy_all().await
}

/// Starts each agent with its bridge. etcd hangs until the bridges have reported that on `object`.
async fn start_pods(env: &mut TestEnv, object: &str) -> Result<()> {
    env.fleet.etcd_server()?.freeze()?;
    for index in 0..env.fleet.agents.len() {
        env.fleet.agents[index].start().await?;
        env.start_bridge(index)?;
    }
    let is_reported = async || {
        let object = serde_json::from_str(&env.kubectl(&["get", object, "-o", "json"]).await?)?;
        Ok(current_reason(&object).is_some() && condition(&object, "Queued").is_some())
    };
    env.until("a status without etcd", is_reported).await?;
    env.fleet.etcd_server()?.thaw()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn three_bridges_release_each_change_once_across_the_loss_of_all_pods() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::without_bridge(Helm::Four, true).await?;
    let [old, new] = VERSIONS;
    env.fleet.cli(0)?.ok(&["rollout", old, "--reason", "by hand"]).await?;

    // The operator's release is older than the object, although the new agents learn of it later.
    delete_pods(&mut env).await?;
    env.release(new).await?;
    let recording = env.record(OBJECT).await?;
    start_pods(&mut env, OBJECT).await?;
    env.await_reason(OBJECT, "Live").await?;

    // A second object's status shows when the new bridges have started and reached the fleet.
    delete_pods(&mut env).await?;
    let probe = "apiVersion: cairn.rules/v1\nkind: RulesetRelease\nmetadata: {name: probe}\n\
                 spec: {channel: treasure_hunt/prod, version: 9.0.0}\n";
    let file = env.cluster.path("probe.yaml");
    std::fs::write(&file, probe)?;
    env.kubectl(&["create", "--filename", &file.display().to_string()]).await?;
    start_pods(&mut env, "rulesetrelease/probe").await?;
    env.await_reason("rulesetrelease/probe", "NotPublished").await?;
    env.kubectl(&["delete", "rulesetrelease/probe"]).await?;

    let fix = "1.2.0";
    env.publish(&[fix]).await?;
    for version in [old, fix, old] {
        env.release(version).await?;
        env.await_reason(OBJECT, "Live").await?;
    }

    let mut live = None;
    for state in recording.states()? {
        let Some(reason) = current_reason(&state) else { continue };
        let generation = state["metadata"]["generation"].as_i64();
        ensure!(condition(&state, "Stalled").is_none(), "{state}");
        ensure!(reason == "Live" || live != generation, "Ready flapped: {state}");
        live = generation.filter(|_| reason == "Live");
    }

    // A new object, at agents without state, is still refused what the hosts have left.
    env.helm(&["uninstall", "rules", "--wait"]).await?;
    delete_pods(&mut env).await?;
    env.release(new).await?;
    start_pods(&mut env, OBJECT).await?;
    env.await_reason(OBJECT, "WentBack").await?;
    let versions = env.history("version").await?;
    ensure!(versions == [old, fix, old, new, old], "{versions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn queued_release_survives_restart_unless_superseded_manually() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::start(Helm::Four, true).await?;
    let ([old, new], rules) = (VERSIONS, small_rules().display().to_string());
    env.apply("helm install", env.release(old), old).await?;
    for (version, manual, reason) in [("2.0.0", None, "Live"), ("3.0.0", Some(new), "Superseded")] {
        env.patch(&format!(r#"{{"spec":{{"version":"{version}"}}}}"#)).await?;
        env.await_reason(OBJECT, "NotPublished").await?;
        env.kill_bridges().await?;
        if let Some(other) = manual {
            env.fleet.cli(0)?.ok(&["rollout", other, "--reason", "by hand"]).await?;
        }
        env.fleet.cli(0)?.ok(&["publish", &rules, "--version", version]).await?;
        env.start_bridge(0)?;
        env.await_reason(OBJECT, reason).await?;
    }
    let versions = env.history("version").await?;
    ensure!(versions == [new, "2.0.0", old], "{versions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn rollout_reverts_when_its_object_changes_or_is_deleted() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::start(Helm::Four, true).await?;
    let [old, first] = VERSIONS;
    let [second, third] = ["2.0.0", "3.0.0"];
    env.publish(&[second, third]).await?;
    env.apply("helm install", env.release(old), old).await?;
    let stage = async |env: &TestEnv, new: &str| {
        let rollout = r#""rollout":{"steps":["30%","60%"],"bake":"1h"}"#;
        let spec = format!(r#"{{"spec":{{"channel":"{CHANNEL}","version":"{new}",{rollout}}}}}"#);
        env.patch(&spec).await?;
        env.await_reason(OBJECT, "InSteps").await
    };
    let patches = [r#"{"spec":{"version":"9.0.0"}}"#, r#"{"spec":{"channel":"other/prod"}}"#];
    for (version, patch) in [first, second].into_iter().zip(patches) {
        stage(&env, version).await?;
        env.patch(patch).await?;
        env.await_live(old).await?;
    }

    stage(&env, third).await?;
    env.kill_bridges().await?;
    // These commands evict the bridge's directive from the channel's record.
    for subcommand in ["pause", "resume", "promote", "freeze"] {
        env.fleet.cli(0)?.ok(&["rollout", subcommand, "--reason", "by hand"]).await?;
    }
    env.helm(&["uninstall", "rules", "--wait"]).await?;
    env.start_bridge(1)?;
    env.await_live(old).await?;
    let is_withdrawn = async || Ok(env.fleet.record(CHANNEL).await?["rollout"].is_null());
    env.until("the rollout ends", is_withdrawn).await?;
    let channel = env.fleet.record(CHANNEL).await?;
    ensure!(channel["frozen"] == true && channel["quarantined"][0].is_null(), "{channel}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn broken_bridge_is_a_finding_until_it_is_repaired() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::without_bridge(Helm::Four, true).await?;
    for (name, verbs, resource) in [
        ("read", "get,list,watch", "rulesetreleases"),
        ("write", "patch", "rulesetreleases/status"),
    ] {
        env.kubectl(&["create", "role", name, "--verb", verbs, "--resource", resource]).await?;
    }
    let grant = async |env: &TestEnv, name: &str| {
        let account = "--serviceaccount=games:limited";
        env.kubectl(&["create", "rolebinding", name, "--role", name, account]).await
    };
    env.remove_ledger_from_crd().await?;
    env.kubectl(&["create", "serviceaccount", "limited"]).await?;
    grant(&env, "read").await?;
    let token = env.kubectl(&["create", "token", "limited"]).await?;
    std::fs::write(env.cluster.path("token"), token)?;
    env.start_bridge(0)?;

    env.release(VERSIONS[0]).await?;
    env.await_live(VERSIONS[0]).await?;
    let await_warning = async |text: &str| {
        let is_warning = |line: &str| ["WARN", text, "403"].iter().all(|part| line.contains(part));
        env.until(text, async || Ok(env.log().lines().any(is_warning))).await
    };
    // This agent has no bridge, so it learns of the fault by gossip.
    let cli = env.fleet.cli(1)?;
    let finding = async || -> Result<Option<String>> {
        let status = cli.json("status").await?;
        let mut all = status["findings"].as_array().into_iter().flatten();
        Ok(all.find(|one| one["code"] == "bridge_broken").map(|one| one["message"].to_string()))
    };
    let await_finding = async |text: &str| {
        env.until(text, async || Ok(finding().await?.is_some_and(|one| one.contains(text)))).await
    };
    await_warning("status update").await?;

    // The faults overlap, so that they share one grace period. Each repair uncovers the next one.
    env.kubectl(&["delete", "rolebinding", "read"]).await?;
    await_warning("cannot list or watch").await?;
    await_finding("cannot watch its objects: the API server rejected the request, 403").await?;
    let doctor = cli.run("doctor").await?.stdout;
    ensure!(doctor.contains("the bridge of namespace games"), "{doctor}");
    grant(&env, "read").await?;
    await_finding("an object's status: the API server rejected the request, 403").await?;
    grant(&env, "write").await?;
    await_finding("the CRD is outdated: it lacks status.specs").await?;
    env.await_reason(OBJECT, "Live").await?;
    let crds = charts().join("cairn/crds").display().to_string();
    env.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", &crds]).await?;
    env.until("the finding ends", async || Ok(finding().await?.is_none())).await
}

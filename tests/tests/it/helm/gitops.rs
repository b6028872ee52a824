//! The features of docs/gitops.md: gates, Argo CD's health check, and the charts of all rule set names.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::slot;
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role};
use cairn_tests::rules::Rules;
use serde_json::{Value, json};
use tokio::process::Command;

use super::cluster::Cluster;
use super::fixture::{OBJECT, TestEnv, VERSIONS, condition, current_reason};
use super::{HELMS, Helm, charts, program};
use crate::BINARY;

/// Packages the newer version again with these flags, and returns the command's report.
async fn package(env: &TestEnv, flags: &str) -> Result<Value> {
    let out = env.cluster.path("charts").display().to_string();
    env.fleet.cli(0)?.args(&["chart", "package", VERSIONS[1], "--out", &out]).json(flags).await
}

/// Checks fields of the channel's running rollout.
async fn check_rollout(env: &TestEnv, expected: Value) -> Result<()> {
    let channel = env.fleet.record(CHANNEL).await?;
    for (name, value) in expected.as_object().context("not an object")? {
        ensure!(channel["rollout"][name] == *value, "{name}: {}", channel["rollout"]);
    }
    Ok(())
}

fn to_lua(value: &Value) -> String {
    let table = |fields: Vec<String>| format!("{{{}}}", fields.join(","));
    match value {
        Value::Null => "nil".to_owned(),
        Value::Array(items) => table(items.iter().map(to_lua).collect()),
        Value::Object(map) => table(
            map.iter().map(|(key, value)| format!("[{}]={}", json!(key), to_lua(value))).collect(),
        ),
        scalar => scalar.to_string(),
    }
}

/// Installs the health check as documented, and returns the script that Argo CD would read.
pub(super) async fn health_check(env: &TestEnv) -> Result<String> {
    let file = charts().join("gitops/argocd-cm.yaml").display().to_string();
    env.kubectl(&["create", "configmap", "argocd-cm"]).await?;
    let patch = ["patch", "configmap", "argocd-cm", "--type", "merge", "--patch-file", &file];
    let map: Value =
        serde_json::from_str(&env.kubectl(&[&patch[..], &["-o", "json"]].concat()).await?)?;
    let script = &map["data"]["resource.customizations.health.cairn.rules_RulesetRelease"];
    Ok(script.as_str().context("no health check")?.to_owned())
}

/// Runs the script without the libraries that Argo CD disables. Returns `STATUS MESSAGE`.
pub(super) async fn health(script: &str, object: &Value) -> Result<String> {
    let text = format!(
        "string, math, io, os = nil\ngetmetatable('').__index = nil\nobj = {}\n\
         local health = (function()\n{script}\nend)()\nprint(health.status .. ' ' .. health.message)",
        to_lua(object)
    );
    let output = Command::new(program("CAIRN_LUA")).args(["-e", &text]).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// A version that adds a field to a trigger in use waits for `allowBreaking`.
async fn break_running_games(env: &TestEnv) -> Result<()> {
    let rules = Rules::small(env.cluster.path("breaking"))?;
    rules
        .replace(("bosses.rules.hcl", "level = int(1, 100)"), "level = int(1, 100), luck = bool")?;
    let folder = rules.folder().display().to_string();
    env.fleet.cli(0)?.ok(&["publish", &folder, "--version", "2.0.0"]).await?;
    let eval = ["eval", "--trigger", "kill", "--context", r#"{"level": 5}"#];
    env.fleet.cli(0)?.ok(&eval).await?;
    let is_used = |all: &[(usize, Value)]| all[0].1["usage"][0]["triggers"][0] == "kill";
    env.fleet.until("the trigger is in use", is_used).await?;
    env.patch(r#"{"spec":{"version":"2.0.0"}}"#).await?;
    env.await_reason(OBJECT, "Breaking").await?;
    env.await_live(VERSIONS[0]).await?;
    env.patch(r#"{"spec":{"allowBreaking":true}}"#).await?;
    env.await_reason(OBJECT, "InSteps").await?;
    env.patch(r#"{"spec":{"version":"1.0.0","allowBreaking":false}}"#).await?;
    env.await_reason(OBJECT, "Live").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver, etcd and lua"]
async fn argo_cd_follows_a_gated_release_through_a_freeze_and_a_rollback() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::without_bridge(Helm::Four, true).await?;
    let [old, new] = VERSIONS;
    env.release(old).await?;
    let recording = env.record(OBJECT).await?;
    env.start_bridge(0)?;
    env.await_reason(OBJECT, "Live").await?;

    let gates = "--steps 50% --bake 1h --manual --max-failing 10% --max-refused 0.5% --gate crashes \
                 --max-p99 2s --min-evaluations 500 --no-game-gates --progress-deadline 20m --on-stall rollback";
    ensure!(package(&env, gates).await?.get("helm_timeout") == Some(&Value::Null));
    env.fleet.cli(0)?.ok("rollout freeze --reason weekend").await?;
    env.release(new).await?;
    env.await_reason(OBJECT, "Frozen").await?;
    env.kill_bridges().await?;
    env.start_bridge(0)?;
    env.fleet.cli(0)?.ok("rollout unfreeze --reason Monday").await?;
    env.await_reason(OBJECT, "InSteps").await?;
    let expected = json!({"steps": ["50%", "100%"], "bake_ms": 3_600_000, "paused": true,
        "failing_share": 1_000, "refused_max": 50, "p99_us_max": 2_000_000, "metric_gates": ["crashes"],
        "evaluations_min": 500, "ignores_games": true, "progress_deadline_ms": 1_200_000,
        "rolls_back_on_stall": true});
    check_rollout(&env, expected).await?;

    env.fleet.cli(0)?.ok("rollout resume --reason healthy").await?;
    let resumed = r#"{.status.conditions[?(@.type=="Paused")].status}"#;
    env.until("it resumes", async || Ok(env.status(resumed).await?.is_empty())).await?;
    env.await_reason(OBJECT, "InSteps").await?;
    env.fleet.cli(0)?.ok(&["rollout", "abort", "--reason", "drops twice"]).await?;
    env.await_reason(OBJECT, "WentBack").await?;
    break_running_games(&env).await?;
    env.patch(r#"{"spec":{"version":"9.0.0"}}"#).await?;
    let is_recorded = async || {
        Ok(recording.states()?.iter().any(|state| current_reason(state) == Some("NotPublished")))
    };
    env.until("NotPublished", is_recorded).await?;

    let (script, mut covered) = (health_check(&env).await?, BTreeSet::new());
    for state in recording.states()? {
        let ready = condition(&state, "Ready").context("no Ready condition")?;
        let reason = ready["reason"].as_str().unwrap_or_default();
        let case = match current_reason(&state) {
            None => format!("stale {reason}"),
            Some(_) if condition(&state, "Paused").is_some() => "paused".to_owned(),
            Some(_) => reason.to_owned(),
        };
        let expected = match case.as_str() {
            "Live" => "Healthy Live: 1.0.0 is live",
            "Frozen" | "paused" => "Suspended",
            "WentBack" => "Degraded WentBack: 1.1.0 was rolled back: drops twice",
            "Breaking" => "Degraded Breaking: 2.0.0 would break running games",
            "Converging" | "InSteps" | "NotPublished" => "Progressing",
            stale if stale.starts_with("stale") => "Progressing Waiting",
            _ => bail!("unexpected status: {state}"),
        };
        let health = health(&script, &state).await?;
        ensure!(health.starts_with(expected), "{case}: {health}");
        covered.insert(case);
    }
    for case in
        ["stale Pending", "stale Live", "stale WentBack", "Live", "Frozen", "paused", "InSteps"]
    {
        ensure!(covered.contains(case), "{case} is not in {covered:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn gate_dropped_by_outdated_crd_stops_release() -> Result<()> {
    let _slot = slot::take();
    let env = TestEnv::start(Helm::Three, true).await?;
    let [old, new] = VERSIONS;
    env.apply("helm install", env.release(old), old).await?;
    // The API server applies a new schema asynchronously.
    let keeps_gate = async |expected: bool| {
        let patch = r#"{"spec":{"rollout":{"steps":["1%"],"maxFailing":1}}}"#;
        let dry_run = ["patch", OBJECT, "--type=merge", "--dry-run=server", "-o=json", "-p", patch];
        Ok(env.kubectl(&dry_run).await?.contains("maxFailing") == expected)
    };
    let path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/rollout\
                /properties/maxFailing";
    let outdate = json!([{"op": "remove", "path": path}]).to_string();
    env.kubectl(&["patch", "crd/rulesetreleases.cairn.rules", "--type=json", "-p", &outdate])
        .await?;
    env.until("the outdated CRD", async || keeps_gate(false).await).await?;

    let report = package(&env, "--steps 50% --bake 10m --max-failing 0").await?;
    ensure!(report["helm_timeout"] == "45m", "{report}");
    env.release(new).await?;
    let status = env.await_reason(OBJECT, "Refused").await?["status"].to_string();
    ensure!(status.contains("maxFailing") && status.contains("Stalled"), "{status}");
    ensure!(env.history("version").await? == [old]);

    let crds = charts().join("cairn/crds").display().to_string();
    env.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", &crds]).await?;
    env.until("the current CRD", async || keeps_gate(true).await).await?;
    env.helm(&["upgrade", "rules", &env.chart(new), "--force"]).await?;
    env.await_reason(OBJECT, "InSteps").await?;
    check_rollout(&env, json!({"failing_max": 0, "bake_ms": 600_000})).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn every_rule_set_name_gives_an_installable_chart() -> Result<()> {
    let _slot = slot::take();
    let cut_at_underscore = format!("{}_{}", "a".repeat(62), "b".repeat(7));
    let names = ["no", "null", "hunt_", &cut_at_underscore, &"m".repeat(128)];
    let (cluster, mut fleet) = tokio::try_join!(Cluster::start(), Fleet::builder(BINARY).build())?;
    fleet.prepare(Node::new(Role::AllKeys, &names.map(|name| format!("{name}/prod")))).await?;
    fleet.agents[0].start().await?;
    let crds = charts().join("cairn/crds").display().to_string();
    cluster.kubectl_ok(&["create", "--filename", &crds]).await?;
    cluster.kubectl_ok(&["wait", "--for", "condition=Established", "--filename", &crds]).await?;

    for (index, name) in names.into_iter().enumerate() {
        let dir = cluster.path(name);
        std::fs::create_dir(&dir)?;
        let source = format!("ruleset \"{name}\" {{\n  dialect = 1\n  context = \"tiny@1\"\n}}\n");
        std::fs::write(dir.join("all.rules.hcl"), source)?;
        let (dir, channel) = (dir.display().to_string(), format!("{name}/prod"));
        fleet.cli(0)?.ok(&["publish", &dir, "--version", "1.0.0"]).await?;
        let package = ["chart", "package", "1.0.0", "--channel", &channel, "--out", &dir];
        fleet.cli(0)?.ok(&package).await?;
        let chart = format!("{dir}/{name}-1.0.0.tgz");
        for (major, helm) in (3..).zip(HELMS) {
            // A release name that YAML would read as a number.
            cluster.helm_ok(helm, &["install", &format!("{major}{index}"), &chart]).await?;
        }
    }
    Ok(())
}

//! Health probes as a gate of rollouts.

use std::fs;

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit, items};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_probe_stops_canary_unless_game_gates_are_off() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let files = format!("CAIRN_FILES={}", cluster.host_path(1, "files").display());
    let probe = "CAIRN_HEALTH_COMMAND=! grep broken config/motd";
    let settings = [&files, probe, "CAIRN_HEALTH_INTERVAL=100ms", "CAIRN_HEALTH_GRACE=1s"];
    cluster.add_agent(&[PROD], &settings).await?;
    cluster.publish_motds(&["one", "two", "broken", "broken again"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?;
    let staged = "--steps label=node-1,100% --bake 100ms --watch --reason test";
    cli.ok(&format!("rollout 2.0.0 {staged}")).await?;

    // The bake time ends long before the grace does.
    let error = cli.stderr(exit::ROLLED_BACK, &format!("rollout 3.0.0 {staged}")).await?;
    let reason = "--health-command failed (exit status: 1): broken";
    assert_contains(&error, &["3.0.0 was rolled back to 2.0.0", "gate.probe", reason])?;
    assert_contains(&cli.ok("rollout status").await?, &["rolled back automatically", reason])?;
    cluster.release(PROD, "2.0.0").await?;
    ensure!(cluster.motd(1)? == "two");

    cli.ok(&format!("rollout 4.0.0 {staged} --no-game-gates")).await?;
    eventually(async || {
        let status = cli.exits(exit::FINDINGS, "status --check").await?;
        assert_contains(&status, &["node-1", "broken again"])
    })
    .await
}

/// As with Agones: no server is restarted, and each sidecar is stopped before its probe shows the crash.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successive_pods_that_end_early_fail_the_canary() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let add_pod = async |cluster: &mut Cluster, pod| {
        let log = cluster.host_path(pod, "probes").display().to_string();
        let probe = format!("CAIRN_HEALTH_COMMAND=echo $CAIRN_VERSION >> '{log}'");
        cluster.add_agent(&[PROD], &[&probe, "CAIRN_ZONE=pods"]).await
    };
    add_pod(&mut cluster, 1).await?;
    cluster.publish_motds(&["one", "two"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?;
    cli.ok("rollout 2.0.0 --steps zone=pods,100% --bake 10m --reason test").await?;
    for pod in 1..=3 {
        if pod > 1 {
            let progress = cli.json("rollout status").await?;
            ensure!(progress["state"] == "waits", "after {} pods: {progress}", pod - 1);
            add_pod(&mut cluster, pod).await?;
        }
        let (log, probes) = (cluster.host_path(pod, "probes"), "2.0.0\n".repeat(3));
        eventually(async || assert_contains(&fs::read_to_string(&log)?, &[&probes])).await?;
        cluster.stop(pod).await?;
        eventually(async || {
            let progress = cli.json("rollout status").await?;
            ensure!(progress["state"] != "holds", "{progress}");
            Ok(())
        })
        .await?;
    }
    let error = cli.stderr(exit::ROLLED_BACK, "rollout status --watch").await?;
    assert_contains(&error, &["2.0.0 was rolled back to 1.0.0", "3 successive pods"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_whose_reload_is_pending_is_still_probed() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let files = format!("CAIRN_FILES={}", cluster.host_path(1, "files").display());
    let dead = cluster.host_path(1, "dead");
    let probe = format!("CAIRN_HEALTH_COMMAND=test ! -e '{}'", dead.display());
    let reload =
        ["CAIRN_ON_ACTIVATE=test $CAIRN_VERSION = 1.0.0 || exit 75", "CAIRN_BUSY_EXIT_CODE=75"];
    let settings = [&files, &probe, "CAIRN_HEALTH_INTERVAL=100ms", "CAIRN_HEALTH_GRACE=1s"];
    cluster.add_agent(&[PROD], &[&settings[..], &reload].concat()).await?;
    cluster.publish_motds(&["one", "two"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?;
    let _rollout = cli.spawn("rollout 2.0.0 --reason test")?;
    let await_codes = async |expected: serde_json::Value| {
        eventually(async || {
            let status = cli.json("status").await?;
            let codes: serde_json::Value =
                items(&status["findings"]).iter().map(|one| one["code"].clone()).collect();
            ensure!(codes == expected, "{codes}");
            Ok(())
        })
        .await
    };
    await_codes(json!(["reload_pending"])).await?;
    fs::write(&dead, "")?;
    await_codes(json!(["probe_failing", "reload_pending"])).await?;
    cli.exits(exit::FINDINGS, "status --check").await?;
    fs::remove_file(&dead)?;
    await_codes(json!(["reload_pending"])).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_host_is_named_once_unless_its_server_ended_just_before() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    for host in [1, 2] {
        let log = cluster.host_path(host, "probes").display().to_string();
        let probe = format!("CAIRN_HEALTH_COMMAND=sh '{log}.sh' && echo up >> '{log}'");
        fs::write(cluster.host_path(host, "probes.sh"), "")?;
        cluster.add_agent(&[PROD], &[&probe, "CAIRN_HEALTH_INTERVAL=2s"]).await?;
    }
    let files = format!("CAIRN_FILES={}", cluster.host_path(3, "files").display());
    cluster.add_agent(&[PROD], &[&files]).await?;
    cluster.publish_motds(&["one", "two"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    // The second probe starts only once the agent has the result of the first.
    for (host, probe) in [(2, "exit 1"), (1, "exec sleep 600")] {
        let log = cluster.host_path(host, "probes");
        eventually(async || assert_contains(&fs::read_to_string(&log)?, &["up\nup\n"])).await?;
        fs::write(cluster.host_path(host, "probes.sh"), probe)?;
        cluster.stop(host).await?;
    }
    // The host without a probe loses its disk, returns, and stops again.
    cluster.stop(3).await?;
    fs::remove_dir_all(cluster.state(3))?;
    cluster.start(3).await?;
    // It serves the version a moment before it has written the files, and only those show that it has a server.
    eventually(async || {
        let channel = &cluster.status(3).await?["channels"][0];
        ensure!(channel["progress"] == "active", "{channel}");
        Ok(())
    })
    .await?;
    cluster.stop(3).await?;
    let rollout = cluster.cli(0)?.json("rollout 2.0.0 --reason test").await?;
    ensure!(rollout["stopped"] == json!(["node-1", "node-3"]), "{rollout}");
    Ok(())
}

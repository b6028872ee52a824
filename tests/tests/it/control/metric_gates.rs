//! Gates on external metrics: a breach rolls back, and anything unknown holds the step.

use anyhow::{Context, Result, ensure};
use cairn_harness::receiver::Receiver;
use cairn_harness::slot;
use serde_json::json;

use super::fixture::{Cluster, NO_GAMES, PROD, Role, eventually, exit};

/// Waits until `rollout status` at an agent prints all `parts`.
async fn await_status(cluster: &Cluster, agent: usize, parts: &[&str]) -> Result<()> {
    eventually(async || {
        let status = cluster.cli(agent)?.ok("rollout status").await?;
        ensure!(parts.iter().all(|part| status.contains(part)), "{parts:?} are not in: {status}");
        Ok(())
    })
    .await
}

/// Replaces a file atomically.
fn replace(cluster: &Cluster, file: &str, text: &str) -> Result<()> {
    std::fs::write(cluster.path("next"), text)?;
    Ok(std::fs::rename(cluster.path("next"), cluster.path(file))?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and Prometheus"]
async fn breach_rolls_back_and_is_announced_although_the_leader_is_killed() -> Result<()> {
    let _slot = slot::take();
    const CANARY: usize = 2;
    let (mut cluster, receiver) = (Cluster::with_etcd(&[]).await?, Receiver::start()?);
    receiver.respond(503);
    let (_prometheus, address) = crate::monitoring::prometheus(&cluster, "games").await?;
    let url = format!("http://{address}");
    let query = r#"cairn_active_version_info{channel="{{channel}}",version="{{version}}",node=~"{{canaries}}"} / 4"#;
    let gate = |name: &str, query: &str| {
        format!(
            "[gates.{name}]\nurl = '{url}'\nquery = '{query}'\nmax = 0.05\ninterval = '200ms'\n"
        )
    };
    let gates = [gate("disconnects", query), gate("ratio", "0 / 0"), gate("typo", "sum(")];
    replace(&cluster, "cairn.toml", &gates.concat())?;
    let config = format!("CAIRN_CONFIG={}", cluster.path("cairn.toml").display());
    let webhooks = format!("CAIRN_WEBHOOKS={}", receiver.setting());
    for _ in 0..CANARY {
        cluster.add(Role::Controller, &[PROD], &[NO_GAMES, &config, &webhooks]).await?;
    }
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;

    let rollout =
        "rollout 2.0.0 --steps 1% --bake 100ms --gate disconnects --gate ratio --gate typo";
    cluster.cli(0)?.ok(&format!("{rollout} --reason test")).await?;
    let holds = ["disconnects: the result is empty", "ratio: the result is NaN", "parse error"];
    await_status(&cluster, CANARY, &holds).await?;
    cluster.assert_serves(CANARY, PROD, "2.0.0").await?;

    let target =
        json!({"targets": [cluster.api(CANARY)?.to_string()], "labels": {"node": "node-2"}});
    replace(&cluster, "targets.json", &json!([target]).to_string())?;
    cluster.await_live(PROD, "1.0.0").await?;
    let leader = eventually(async || cluster.leader().await).await?;
    cluster.agents[leader].kill().await?;
    ensure!(receiver.accepted().is_empty());
    receiver.respond(200);

    let message = eventually(async || {
        receiver
            .accepted()
            .into_iter()
            .find(|one| one["event"] == "rollback")
            .context("no rollback was announced")
    })
    .await?;
    let reason = "gate disconnects is breached: 0.25 is above the maximum of 0.05";
    for (field, value) in
        [("channel", PROD), ("version", "1.0.0"), ("previous_version", "2.0.0"), ("reason", reason)]
    {
        ensure!(message[field] == value, "{field}: {message}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_holds_passes_and_its_breach_rolls_back_a_frozen_channel() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    let gold = format!(
        "[gates.gold]\ncommand = 'cat \"{}\"'\nmin = 1\ninterval = '100ms'\n",
        cluster.path("gold").display()
    );
    let slow = "[gates.slow]\ncommand = 'sleep 120'\nmax = 0\ntimeout = '1h'\n";
    replace(&cluster, "cairn.toml", &format!("{gold}{slow}"))?;
    let config = format!("CAIRN_CONFIG={}", cluster.path("cairn.toml").display());
    cluster.add_agent(&[PROD], &[&config]).await?;
    cluster.publish(4).await?;
    cluster.release(PROD, "1.0.0").await?;
    let rollout = |flags: &str| format!("rollout {flags} --steps 100% --bake 100ms --reason test");
    let cli = cluster.cli(0)?;

    cli.exits(exit::USAGE, "rollout 2.0.0 --gate gold --reason test").await?;
    let error = cli.stderr(exit::USAGE, &rollout("2.0.0 --gate golf")).await?;
    ensure!(error.contains("no gate `golf`"), "{error}");
    let watch = rollout("2.0.0 --gate gold --progress-deadline 200ms --watch");
    cli.exits(exit::TIMEOUT, &watch).await?;
    await_status(&cluster, 0, &["gate gold: the command failed", "stalled"]).await?;
    replace(&cluster, "gold", "1")?;
    cluster.await_live(PROD, "2.0.0").await?;

    cli.ok(&rollout("3.0.0 --gate gold --gate slow")).await?;
    await_status(&cluster, 0, &["gate slow: it is being measured"]).await?;
    cli.ok("rollout freeze --reason test").await?;
    replace(&cluster, "gold", "0.5")?;
    cluster.await_live(PROD, "2.0.0").await?;
    let history = cli.ok("history").await?;
    ensure!(history.contains("gate gold is breached: 0.5 is below the minimum of 1"), "{history}");
    replace(&cluster, "gold", "1")?;
    cli.ok("rollout unfreeze --reason test").await?;

    cluster.cli(0)?.ok(&rollout("4.0.0 --gate slow")).await?;
    replace(&cluster, "cairn.toml", &gold)?;
    cluster.stop(0).await?;
    cluster.start(0).await?;
    await_status(&cluster, 0, &["gate slow: the leader node-0 does not define it"]).await
}

//! Rollout reporting in `status`, `history` and the leader's log.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, eventually, find, items};

const QUICK_ROLLOUT: &str = "rollout 2.0.0 --steps 1%,100% --bake 1ms --watch --reason test";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_the_version_of_each_member_during_a_canary() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::with_agents(3).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.start_canary(1, "2.0.0").await?;

    for (name, version) in [("node-1", "2.0.0"), ("node-2", "1.0.0")] {
        eventually(async || {
            let status = cluster.status(0).await?;
            let member = find(&status["members"], "name", name)?;
            ensure!(find(&member["channels"], "channel", PROD)?["active"] == version, "{member}");
            Ok(())
        })
        .await?;
        let table = cluster.cli(0)?.ok("status").await?;
        let has_row = table.lines().any(|row| row.starts_with(name) && row.contains(version));
        ensure!(has_row, "no row for {name} with {version} in:\n{table}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_shows_signing_key_and_actor() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("alice", "operator", "").await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?;
    cli.keys("alice").ok(&format!("{QUICK_ROLLOUT} --actor bob")).await?;

    let keys = cli.json("keys show keys").await?;
    let history = cli.json("history").await?;
    let [steps @ .., plan, first] = items(&history["generations"]) else {
        anyhow::bail!("too few generations: {history}");
    };
    ensure!(plan["actor"] == "bob" && !steps.is_empty(), "{history}");
    let mut signers = vec![(first, "signer", "operator"), (plan, "signer", "alice")];
    for step in steps {
        signers.extend([(step, "signer", "controller"), (step, "plan_signer", "alice")]);
    }
    for (entry, field, name) in signers {
        let id = find(&keys["keys"], "name", name)?["id"].as_str().context("no key id")?;
        let signer = &entry[field];
        ensure!(signer["name"] == name && signer["id"] == id, "{field} is not {name}: {entry}");
    }
    ensure!(plan["plan_signer"].is_null(), "{plan}");

    let table = cli.ok("history").await?;
    let header = table.lines().next().unwrap_or_default();
    ensure!(header.split_whitespace().any(|column| column == "KEY"), "{table}");
    ensure!(table.lines().any(|row| row.contains("alice") && row.contains("bob")), "{table}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_logs_each_outcome_of_a_step() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    cluster.publish(3).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.cli(0)?.ok(QUICK_ROLLOUT).await?;
    cluster.start_canary(0, "3.0.0").await?;
    cluster.signal_failure(0, PROD).await?;
    cluster.await_live(PROD, "2.0.0").await?;

    cluster.await_log(0, "WARN", "rollout rolled back").await?;
    cluster.await_log(0, "INFO", "rollout advanced").await?;
    cluster.await_log(0, "INFO", "rollout completed").await
}

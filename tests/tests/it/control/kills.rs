//! An unkill re-enables a rule only if it causally follows the kill.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, eventually, items};

async fn assert_fired(cluster: &Cluster, agent: usize, expected: &[&str]) -> Result<()> {
    let fired = cluster.fired_rules(agent).await?;
    ensure!(fired == expected, "node-{agent} fires {fired:?}, not {expected:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_wins_over_concurrent_unkill() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    cluster.publish_files("hunt", "1.0.0", &[("rewards", "pay"), ("chat", "greet")]).await?;
    cluster.release(PROD, "1.0.0").await?;

    // The two agents never run at the same time, and the side with the unkill writes more records.
    cluster.stop(1).await?;
    cluster.cli(0)?.ok("kill pay --reason suspected").await?;
    cluster.cli(0)?.ok("unkill pay --reason cleared").await?;
    cluster.stop(0).await?;
    cluster.clear_members(1)?;
    cluster.start(1).await?;
    cluster.await_version(1, PROD, "1.0.0").await?;
    cluster.cli(1)?.ok("kill pay --reason confirmed").await?;

    cluster.start(0).await?;
    cluster.await_convergence().await?;
    eventually(async || assert_fired(&cluster, 0, &["greet"]).await).await?;
    assert_fired(&cluster, 1, &["greet"]).await?;

    cluster.cli(0)?.ok("unkill pay --reason fixed").await?;
    assert_fired(&cluster, 0, &["greet", "pay"]).await?;
    assert_fired(&cluster, 1, &["greet", "pay"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_fragment_stays_disabled_when_its_file_is_renamed() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_files("hunt", "1.0.0", &[("rewards", "pay"), ("chat", "greet")]).await?;
    cluster.publish_files("hunt", "2.0.0", &[("loot", "pay"), ("chat", "greet")]).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.cli(0)?.ok("kill rewards/hit --reason test").await?;
    assert_fired(&cluster, 0, &["greet"]).await?;

    cluster.release(PROD, "2.0.0").await?;
    assert_fired(&cluster, 0, &["greet"]).await?;
    let ruleset = cluster.ruleset(0, PROD).await?;
    ensure!(items(&ruleset["off"]).iter().any(|name| name == "pay"), "{ruleset}");

    // This agent has never served the version with the old file name.
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.await_version(1, PROD, "2.0.0").await?;
    assert_fired(&cluster, 1, &["greet"]).await?;

    cluster.cli(0)?.ok("unkill rewards/hit --reason test").await?;
    assert_fired(&cluster, 0, &["greet", "pay"]).await?;
    assert_fired(&cluster, 1, &["greet", "pay"]).await
}

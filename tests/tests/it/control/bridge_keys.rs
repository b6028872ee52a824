//! A bridge key can roll back after any number of its own releases: `helm rollback` depends on it.

use anyhow::Result;
use cairn_harness::slot;

use super::fixture::{Cli, Cluster, PROD};

/// More than the four directives that a channel's record holds.
const RELEASES: usize = 5;
const LONG_CANARY: &str = "--steps label=node-0,100% --bake 10m";

/// Starts the agents and releases 1.0.0 with the operator key. Returns the bridge's CLI.
async fn start(cluster: &mut Cluster, agents: usize) -> Result<Cli> {
    cluster.add_bridge_key("bridge", "").await?;
    for _ in 0..agents {
        cluster.add_agent(&[PROD], &[]).await?;
    }
    cluster.publish(1 + RELEASES).await?;
    cluster.release(PROD, "1.0.0").await?;
    Ok(cluster.cli(0)?.keys("bridge"))
}

/// Rolls out 2.0.0 to 6.0.0, one after the other.
async fn release_all(bridge: &Cli, flags: &str) -> Result<()> {
    for major in 2..=1 + RELEASES {
        bridge.ok(&format!("rollout {major}.0.0 {flags} --reason test")).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_rolls_back_after_staged_releases_that_replace_each_other() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    let bridge = start(&mut cluster, 1).await?;
    release_all(&bridge, LONG_CANARY).await?;

    bridge.ok("rollback --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_rolls_back_after_completed_staged_releases() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    let bridge = start(&mut cluster, 1).await?;
    release_all(&bridge, "--steps 100% --bake 1ms --watch").await?;

    bridge.ok("rollback --reason test").await?;
    cluster.assert_live(PROD, "5.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_rolls_back_ten_versions_at_once_despite_a_freeze_and_its_policy() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("bridge", "bridge", "").await?;
    let allow = "keys allow keys bridge --channel hunt/* --out bridge/bridge.policy";
    cluster.offline_cli().ok(&format!("{allow} {LONG_CANARY}")).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.publish(11).await?;
    for major in 1..=11 {
        cluster.release(PROD, &format!("{major}.0.0")).await?;
    }
    cluster.cli(0)?.ok("rollout freeze --reason test").await?;

    cluster.cli(0)?.keys("bridge").ok("rollback --to 1.0.0 --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_rolls_back_without_a_controller_key() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    std::fs::remove_file(cluster.path("keys/controller.key"))?;
    let bridge = start(&mut cluster, 1).await?;
    release_all(&bridge, "").await?;

    bridge.ok("rollback --reason test").await?;
    cluster.assert_live(PROD, "5.0.0").await?;

    bridge.ok(&format!("rollout 1.0.0 --from 5.0.0 {LONG_CANARY} --reason test")).await?;
    bridge.ok("rollback --to 4.0.0 --reason test").await?;
    cluster.assert_live(PROD, "4.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_rolls_back_with_break_glass_while_the_coordinator_is_down() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    let bridge = start(&mut cluster, 2).await?;
    bridge.ok("rollout 2.0.0 --reason test").await?;
    cluster.stop(0).await?;

    cluster.cli(1)?.keys("bridge").ok("rollback --break-glass --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await?;

    cluster.start(0).await?;
    cluster.await_live(PROD, "1.0.0").await
}

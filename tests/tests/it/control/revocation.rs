//! A revoked key or a new root neither locks a channel nor takes its live version away.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, eventually};

/// Ways to supersede a revoked record: channel, key directory, command and resulting version.
const CASES: [(&str, &str, &str, &str); 6] = [
    ("hunt/a", "keys", "rollback", "1.0.0"),
    ("hunt/b", "keys", "rollback --to 1.0.0", "1.0.0"),
    ("hunt/c", "keys", "rollout 3.0.0", "3.0.0"),
    ("hunt/d", "bridge", "rollback", "1.0.0"),
    ("hunt/e", "bridge", "rollback --to 1.0.0", "1.0.0"),
    ("hunt/f", "bridge", "rollout 3.0.0", "3.0.0"),
];

/// Releases 2.0.0 on every channel with a key that is then revoked. Returns the generations too.
async fn revoked_releases() -> Result<(Cluster, Vec<u64>)> {
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("leaked", "operator", "").await?;
    cluster.add_bridge_key("bridge", "").await?;
    let channels = CASES.map(|(channel, ..)| channel);
    cluster.add_agent(&channels, &[]).await?;
    cluster.add_agent(&channels, &[]).await?;
    cluster.publish(3).await?;
    let mut generations = Vec::new();
    for channel in channels {
        cluster.release(channel, "1.0.0").await?;
        cluster.cli(0)?.keys("leaked").channel(channel).ok("rollout 2.0.0 --reason test").await?;
        generations.push(cluster.generation(channel).await?);
    }
    cluster.revoke(0, "leaked", "").await?;
    Ok((cluster, generations))
}

async fn await_revoked(cluster: &Cluster, channel: &str) -> Result<()> {
    eventually(async || {
        let record = cluster.record(channel).await?;
        ensure!(record["revoked"] == true, "not marked as revoked: {record}");
        Ok(())
    })
    .await
}

/// Checks that a valid record above `generation` has made `version` live.
async fn assert_superseded(
    cluster: &Cluster,
    channel: &str,
    generation: u64,
    version: &str,
) -> Result<()> {
    cluster.assert_live(channel, version).await?;
    let record = cluster.record(channel).await?;
    ensure!(record["revoked"] != true, "still marked as revoked: {record}");
    ensure!(record["generation"].as_u64() > Some(generation), "not above {generation}: {record}");
    Ok(())
}

async fn supersede_all(cluster: &Cluster, generations: &[u64]) -> Result<()> {
    for ((channel, keys, command, version), &generation) in CASES.into_iter().zip(generations) {
        await_revoked(cluster, channel).await?;
        cluster.await_version(0, channel, "2.0.0").await?;
        cluster.await_version(1, channel, "2.0.0").await?;
        cluster.cli(0)?.keys(keys).channel(channel).ok(&format!("{command} --reason test")).await?;
        assert_superseded(cluster, channel, generation, version).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_keys_supersede_revoked_records() -> Result<()> {
    let _slot = slot::take();
    let (cluster, generations) = revoked_releases().await?;
    supersede_all(&cluster, &generations).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_keys_supersede_revoked_records_after_a_restart() -> Result<()> {
    let _slot = slot::take();
    let (mut cluster, generations) = revoked_releases().await?;
    cluster.stop_all().await?;
    cluster.start_all().await?;
    supersede_all(&cluster, &generations).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollout_goes_live_under_a_new_root() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    let generation = cluster.generation(PROD).await?;

    cluster.stop_all().await?;
    std::fs::remove_dir_all(cluster.path("keys"))?;
    cluster.offline_cli().ok("keys new keys").await?;
    cluster.start_all().await?;
    cluster.await_version(0, PROD, "2.0.0").await?;
    cluster.await_version(1, PROD, "2.0.0").await?;
    await_revoked(&cluster, PROD).await?;

    cluster.publish_files("hunt", "3.0.0", &[("rewards", "pay")]).await?;
    cluster.release(PROD, "3.0.0").await?;
    assert_superseded(&cluster, PROD, generation, "3.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keep_live_covers_channels_that_the_queried_agent_does_not_serve() -> Result<()> {
    let _slot = slot::take();
    const STAGING: &str = "hunt/staging";
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("pipeline", "operator", "").await?;
    cluster.add_agent(&[PROD, STAGING], &[]).await?;
    cluster.add_agent(&[STAGING], &[]).await?;
    cluster.publish(2).await?;
    let pipeline = cluster.cli(0)?.keys("pipeline");
    pipeline.channel(PROD).ok("rollout 1.0.0 --reason test").await?;
    pipeline.channel(STAGING).ok("rollout 2.0.0 --reason test").await?;
    cluster.await_convergence().await?;

    cluster.revoke(1, "pipeline", "--keep-live").await?;

    // A new host has no last good version: it serves only what still verifies.
    cluster.add_agent(&[PROD, STAGING], &[]).await?;
    cluster.await_version(2, STAGING, "2.0.0").await?;
    cluster.await_version(2, PROD, "1.0.0").await?;
    let record = cluster.record(PROD).await?;
    ensure!(record["revoked"] != true, "{record}");
    Ok(())
}

//! A revoked key or a new root neither locks a channel nor takes its live version away.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use cairn_tests::fleet::Role;

use super::fixture::{Cluster, PROD, eventually, exit};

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
    cluster.revoke(0, "leaked", "--discard").await?;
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
async fn a_revocation_keeps_channels_that_the_queried_agent_does_not_serve() -> Result<()> {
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
    pipeline.channel(PROD).ok("kill pay --reason test").await?;
    cluster.await_convergence().await?;

    cluster.revoke(1, "pipeline", "").await?;
    pipeline.channel(PROD).exits(exit::USAGE, "unkill pay --reason test").await?;

    // A new host has no last good version: it serves only what still verifies.
    cluster.add_agent(&[PROD, STAGING], &[]).await?;
    cluster.await_version(2, STAGING, "2.0.0").await?;
    cluster.await_version(2, PROD, "1.0.0").await?;
    let record = cluster.record(PROD).await?;
    ensure!(record["revoked"] != true, "{record}");
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.await_version(3, PROD, "1.0.0").await?;
    let fired = cluster.fired_rules(3).await?;
    ensure!(fired.is_empty(), "the new host fires {fired:?}");
    Ok(())
}

/// Publishes four versions with a key of their own, releases the first three, and revokes the key.
async fn revoke_publisher(cluster: &mut Cluster) -> Result<()> {
    cluster.add_key("leaver", "publisher", "").await?;
    cluster.add_bridge_key("bridge", "").await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    for version in ["1.0.0", "2.0.0", "3.0.0", "4.0.0"] {
        let folder = cluster.write_rules("hunt", version, &[("rewards", "pay")])?;
        cluster.cli(0)?.keys("leaver").ok(&format!("publish {folder} --version {version}")).await?;
        if version != "4.0.0" {
            cluster.release(PROD, version).await?;
        }
    }
    cluster.revoke(0, "leaver", "--discard").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_publisher_blocks_releases_but_not_rollbacks() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    revoke_publisher(&mut cluster).await?;
    for version in ["4.0.0", "1.0.0"] {
        let refusal = cluster
            .cli(0)?
            .stderr(2, &format!("rollout {version} --from 3.0.0 --reason test"))
            .await?;
        ensure!(refusal.contains("published by the key leaver (revoked)"), "{refusal}");
    }
    cluster.stop_all().await?;
    cluster.start_all().await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.await_live(PROD, "3.0.0").await?;
    cluster.await_convergence().await?;
    for (keys, version) in [("keys", "2.0.0"), ("bridge", "1.0.0")] {
        let rollback = format!("rollback --to {version} --reason test");
        let printed = cluster.cli(0)?.keys(keys).stderr(0, &rollback).await?;
        ensure!(printed.contains(&format!("{version} was published by `leaver`")), "{printed}");
        cluster.assert_live(PROD, version).await?;
    }
    for (version, live) in [("4.0.0", "1.0.0"), ("2.0.0", "4.0.0")] {
        cluster.cli(0)?.ok(&format!("publish hunt-{version} --version {version}")).await?;
        cluster
            .cli(0)?
            .ok(&format!("rollout {version} --from {live} --reason test --override"))
            .await?;
        cluster.await_convergence().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_keeps_the_rollback_targets_that_the_record_does_not_reference() -> Result<()>
{
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("leaver", "publisher", "").await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    for version in (1..=12).map(|major| format!("{major}.0.0")) {
        let folder = cluster.write_rules("hunt", &version, &[("rewards", "pay")])?;
        cluster.cli(0)?.keys("leaver").ok(&format!("publish {folder} --version {version}")).await?;
        cluster.release(PROD, &version).await?;
    }
    cluster.revoke(0, "leaver", "--discard").await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.await_convergence().await?;
    cluster.cli(0)?.ok("rollback --to 1.0.0 --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn the_live_versions_of_a_revoked_publisher_survive_the_loss_of_every_disk() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    revoke_publisher(&mut cluster).await?;
    cluster.await_durable().await?;
    cluster.lose_all_disks().await?;
    cluster.await_live(PROD, "3.0.0").await?;
    cluster.cli(0)?.stderr(2, "rollout 4.0.0 --reason test").await?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    cluster.await_live(PROD, "2.0.0").await
}

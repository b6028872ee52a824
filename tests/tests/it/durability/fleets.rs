//! Fleets do not merge, and a fleet is not locked out of its own etcd.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use super::decisions::{self, Decisions};
use crate::control::fixture::{
    Cluster, Node, PROD, Role, assert_contains, eventually, exit, find, items,
};

async fn fleet_id(cluster: &Cluster, agent: usize) -> Result<String> {
    let status = cluster.status(agent).await?;
    Ok(status["fleet"].as_str().with_context(|| format!("node-{agent} has no fleet id"))?.into())
}

/// Checks that agent 0 is alone in its fleet and in the registry, is the leader, and still serves 1.0.0.
async fn assert_undisturbed(cluster: &Cluster) -> Result<()> {
    cluster.assert_serves(0, PROD, "1.0.0").await?;
    ensure!(cluster.generation(PROD).await? == 1, "the channel has changed");
    let registry = cluster.etcd_entries("/cairn/v1/node/").await?;
    ensure!(registry.len() == 1, "registered: {:?}", registry.keys());
    let candidates = cluster.etcd_entries("/cairn/v1/leader").await?;
    ensure!(candidates.len() == 1, "in the election: {:?}", candidates.keys());
    let status = cluster.status(0).await?;
    ensure!(items(&status["members"]).is_empty(), "members: {}", status["members"]);
    ensure!(status["coordinator"]["leader"] == status["node"], "{}", status["coordinator"]);
    Ok(())
}

/// One controller that serves 1.0.0.
async fn start_production() -> Result<Cluster> {
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    decisions::release(&cluster, "1.0.0").await?;
    eventually(async || assert_undisturbed(&cluster).await).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn host_moved_from_staging_is_refused_by_gossip_and_by_etcd() -> Result<()> {
    let _slot = slot::take();
    const FIX: &str = "delete its state directory";
    let mut prod = start_production().await?;
    // The same keys and channel, at a higher generation.
    let mut staging = prod.neighbour("/staging").await?;
    staging.copy(&prod.path("keys"), "keys").await?;
    staging.add(Role::Controller, &[PROD], &[]).await?;
    decisions::release(&staging, "2.0.0").await?;
    decisions::release(&staging, "3.0.0").await?;
    let (ours, theirs) = (fleet_id(&prod, 0).await?, fleet_id(&staging, 0).await?);
    staging.stop(0).await?;

    let moved = prod.prepare(Node::new(Role::Controller, &[PROD])).await?;
    prod.copy(staging.state(0), "node-1").await?;
    prod.launch(moved).await?;
    eventually(async || {
        let status = prod.status(moved).await?;
        let blocker = find(&status["blockers"], "kind", "foreign_fleet")?;
        assert_contains(&blocker.to_string(), &[&ours, &theirs, FIX])?;
        assert_contains(&status["seeds"][0]["reason"].to_string(), &[&ours, &theirs])
    })
    .await?;
    let error = prod.cli(moved)?.stderr(exit::UNAVAILABLE, "rollback --reason test").await?;
    assert_contains(&error, &[&ours, &theirs, FIX])?;
    prod.await_version(moved, PROD, "3.0.0").await?;
    assert_undisturbed(&prod).await?;
    prod.stop(moved).await?;

    // An agent without etcd settings can detect the mismatch only through gossip.
    let agent = prod.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
    prod.copy(staging.state(0), "node-2").await?;
    prod.launch(agent).await?;
    eventually(async || {
        for side in [0, agent] {
            let status = prod.status(side).await?;
            assert_contains(&status["foreign_peer"].to_string(), &[&ours, &theirs])?;
            assert_contains(&status["problems"].to_string(), &[&ours, &theirs, FIX])?;
        }
        Ok(())
    })
    .await?;
    assert_undisturbed(&prod).await?;
    prod.stop(agent).await?;

    std::fs::remove_dir_all(prod.state(moved))?;
    prod.start(moved).await?;
    prod.await_live(PROD, "1.0.0").await?;
    ensure!(fleet_id(&prod, moved).await? == ours, "the host did not join the fleet");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn second_cluster_on_a_prefix_is_refused() -> Result<()> {
    let _slot = slot::take();
    let first = start_production().await?;
    first.await_durable().await?;
    let stored = first.etcd_entries("/cairn/v2/notice/").await?;

    let mut second = first.neighbour("/cairn").await?;
    second.prepare(Node::new(Role::Controller, &[PROD])).await?;
    second.launch(0).await?;
    let blocker = second.await_blocker("foreign_fleet").await?;
    assert_contains(&blocker.to_string(), &["belongs to cluster", "--etcd-prefix"])?;
    let error = second.cli(0)?.stderr(exit::UNAVAILABLE, &second.write_large("2.0.0", 1)?).await?;
    assert_contains(&error, &["belongs to cluster", "--etcd-prefix"])?;

    ensure!(second.status(0).await?["fleet"].is_null(), "the fleet id was adopted");
    ensure!(first.etcd_entries("/cairn/v2/notice/").await? == stored, "a notice was written");
    ensure!(first.etcd_entries("/cairn/v1/version/").await?.len() == 1, "a version was added");
    assert_undisturbed(&first).await?;
    first.await_unblocked(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn fleet_with_all_new_keys_continues_on_an_emptied_prefix() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start_production().await?;
    cluster.stop_all().await?;
    std::fs::remove_dir_all(cluster.path("keys"))?;
    cluster.offline_cli().ok("keys new keys").await?;
    cluster.copy(&cluster.path("keys"), "trust-controller").await?;
    cluster.launch(0).await?;
    cluster.await_blocker("foreign_fleet").await?;
    let coordinator = &cluster.status(0).await?["coordinator"];
    ensure!(coordinator["reachable"] == true, "{coordinator}");
    assert_contains(&coordinator["detail"].to_string(), &["another fleet"])?;
    cluster.await_version(0, PROD, "1.0.0").await?;

    cluster.stop_all().await?;
    cluster.etcd()?.restart_empty().await?;
    cluster.start(0).await?;
    decisions::release(&cluster, "2.0.0").await?;
    cluster.assert_serves(0, PROD, "2.0.0").await?;
    cluster.await_durable().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn new_controller_on_an_emptied_etcd_does_not_lock_its_fleet_out() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 1, 1).await?;
    let decided = Decisions::make(&cluster).await?;
    cluster.stop_all().await?;
    cluster.etcd()?.restart_empty().await?;

    cluster.add(Role::Controller, &[PROD], &[]).await?;
    eventually(async || {
        let status = cluster.status(2).await?;
        ensure!(status["coordinator"]["leader"] == status["node"], "{}", status["coordinator"]);
        Ok(())
    })
    .await?;
    cluster.await_durable().await?;

    cluster.start(0).await?;
    cluster.start(1).await?;
    decided.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "5.0.0").await
}

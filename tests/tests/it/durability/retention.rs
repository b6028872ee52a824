//! Retention per rule set, garbage collection, and versions whose content is gone.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use crate::control::fixture::{Cluster, PROD, Role, assert_contains, eventually, exit, items};

/// Number of versions retained per rule set.
const RETAINED: usize = 16;

/// Checks that a command is refused because content is missing, and leaves the channel unchanged.
async fn assert_refused(cluster: &Cluster, channel: &str, command: &str) -> Result<()> {
    let before = cluster.record(channel).await?;
    let cli = cluster.cli(0)?.channel(channel);
    let error = cli.stderr(exit::USAGE, &format!("{command} --reason test")).await?;
    assert_contains(&error, &["is missing", "publish it again"])?;
    let after = cluster.record(channel).await?;
    ensure!(after == before, "the channel changed from {before} to {after}");
    Ok(())
}

/// Waits until no agent has a blocker, and only the desired version's content is missing from etcd.
async fn await_only_content_pending(cluster: &Cluster) -> Result<()> {
    eventually(async || {
        for agent in cluster.running() {
            let status = cluster.status(agent).await?;
            let (pending, blockers) = (&status["durability"]["pending"], &status["blockers"]);
            ensure!(*pending == json!(["content"]), "pending at node-{agent}: {pending}");
            ensure!(items(blockers).is_empty(), "blockers at node-{agent}: {blockers}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn builds_of_one_rule_set_evict_only_its_own_versions() -> Result<()> {
    let _slot = slot::take();
    const BUSY: &str = "busy/prod";
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD, BUSY], &[]).await?;
    cluster.publish(1).await?;
    let chunks = async |cluster: &Cluster| cluster.etcd_entries("/cairn/v2/chunk/").await;
    let pending = chunks(&cluster).await?;
    // No other version has the fragment of this second rule.
    cluster.publish_files("busy", "0.0.0", &[("rewards", "pay"), ("chat", "greet")]).await?;
    let all = chunks(&cluster).await?;
    for build in 1..=RETAINED {
        cluster.publish_files("busy", &format!("0.0.{build}"), &[("rewards", "pay")]).await?;
    }
    let evicted = cluster.get(0, "/v1/versions?ruleset=busy").await?["versions"][0].take();
    ensure!(evicted["publisher"]["name"] == "publisher", "{evicted}");
    let evicted = evicted["digest"].as_str().context("no digest")?;

    eventually(async || {
        let bundles = cluster.etcd_entries("/cairn/v2/bundle/").await?;
        ensure!(bundles.len() == RETAINED + 1, "etcd has {} versions", bundles.len());
        ensure!(bundles.keys().all(|key| !key.ends_with(evicted)), "the oldest build is in etcd");
        Ok(())
    })
    .await?;
    let left = chunks(&cluster).await?;
    ensure!(all.keys().any(|key| !left.contains_key(key)), "no chunk was deleted");
    ensure!(pending.keys().all(|key| left.contains_key(key)), "a chunk in use was deleted");

    cluster.lose_all_disks().await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(BUSY, "0.0.1").await?;
    assert_refused(&cluster, BUSY, "rollout 0.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn lost_content_is_reported_and_repaired_by_publishing_again() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &["CAIRN_ETCD_BUDGET=64KiB"]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    // Only the first version fits into etcd.
    cluster.publish(1).await?;
    let (desired, pending) =
        (cluster.write_large("2.0.0", 100)?, cluster.write_large("3.0.0", 101)?);
    cluster.cli(0)?.ok(&desired).await?;
    cluster.cli(0)?.ok(&pending).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    await_only_content_pending(&cluster).await?;

    cluster.lose_all_disks().await?;
    cluster.await_version(0, PROD, "1.0.0").await?;
    cluster.await_version(1, PROD, "1.0.0").await?;
    let blocker = cluster.await_blocker("content_missing").await?;
    assert_contains(&blocker.to_string(), &["the desired version", "publish", "--version 2.0.0"])?;
    assert_refused(&cluster, PROD, "rollout 3.0.0").await?;

    cluster.cli(0)?.ok(&desired).await?;
    cluster.await_live(PROD, "2.0.0").await?;
    await_only_content_pending(&cluster).await?;
    cluster.cli(0)?.ok(&pending).await?;
    cluster.release(PROD, "3.0.0").await?;
    cluster.assert_live(PROD, "3.0.0").await
}

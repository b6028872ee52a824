//! The content of versions in etcd: chunks, deduplication and the budget.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, PROD, Role, assert_contains, eventually, exit};

const RESTORED_LOG: &str = "version restored from etcd";

/// Waits until an agent reports that etcd has this many versions, and returns the usage.
async fn await_usage(
    cluster: &Cluster,
    agent: usize,
    stored: u32,
    over_budget: u32,
) -> Result<Value> {
    eventually(async || {
        let usage = cluster.status(agent).await?["durability"]["content"].take();
        ensure!(
            usage["versions"] == stored && usage["over_budget"] == over_budget,
            "usage: {usage}"
        );
        Ok(usage)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn large_fragment_is_stored_once_and_read_only_when_no_peer_has_it() -> Result<()> {
    let _slot = slot::take();
    // Exceeds etcd's request size limit.
    const KIB: usize = 1_600;
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    for version in ["1.0.0", "2.0.0"] {
        let note = cluster.cli(0)?.stderr(exit::OK, &cluster.write_large(version, KIB)?).await?;
        assert_contains(&note, &["stored in etcd"])?;
        cluster.release(PROD, version).await?;
    }
    let chunks = cluster.etcd_entries("/cairn/v2/chunk/").await?;
    let chunk_bytes: usize = chunks.values().map(Vec::len).sum();
    let one_copy = KIB << 10..KIB << 11;
    ensure!(one_copy.contains(&chunk_bytes), "the chunks have {chunk_bytes} bytes");

    cluster.add(Role::Controller, &[PROD], &[]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.await_live(PROD, "2.0.0").await?;
    eventually(async || {
        ensure!(cluster.bundles(1)?.len() == 2, "the new controller lacks a version");
        Ok(())
    })
    .await?;
    let usage = await_usage(&cluster, 2, 2, 0).await?;
    let bytes: usize = serde_json::from_value(usage["bytes"].clone())?;
    ensure!((chunk_bytes..one_copy.end).contains(&bytes), "usage: {usage}");
    ensure!(usage["budget_bytes"] == 64 << 20, "usage: {usage}");
    assert_contains(&cluster.cli(2)?.ok("status").await?, &["etcd stores 2 versions"])?;
    ensure!(
        !cluster.log(1)?.contains(RESTORED_LOG),
        "etcd was read although a peer had the version"
    );

    cluster.lose_all_disks().await?;
    cluster.await_live(PROD, "2.0.0").await?;
    assert_contains(&(cluster.log(0)? + &cluster.log(1)?), &[RESTORED_LOG])?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn version_over_budget_needs_two_controllers_or_the_only_one() -> Result<()> {
    let _slot = slot::take();
    const BUDGET: &str = "CAIRN_ETCD_BUDGET=64KiB";
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &[BUDGET]).await?;
    // A non-controller's disk does not count as a replica.
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    let cli = cluster.cli(0)?;
    let storage = cli.json(&cluster.write_large("1.0.0", 8)?).await?["storage"].take();
    ensure!(storage["etcd"] == true, "{storage}");
    let warning = cli.stderr(exit::OK, &cluster.write_large("2.0.0", 100)?).await?;
    assert_contains(&warning, &["warning: stored on the disk of node-0, not in etcd", "budget"])?;

    cluster.add(Role::Controller, &[PROD], &[BUDGET]).await?;
    let stored = cli.json(&cluster.write_large("3.0.0", 101)?).await?;
    let storage = &stored["storage"];
    ensure!(
        storage["etcd"] == false && storage["disks"] == json!(["node-0", "node-2"]),
        "{stored}"
    );
    ensure!(cluster.bundles(2)?.iter().any(|digest| stored["digest"] == **digest), "no copy");
    let usage = await_usage(&cluster, 0, 1, 2).await?;
    ensure!(usage["budget_bytes"] == 64 << 10, "usage: {usage}");
    ensure!(cluster.etcd_entries("/cairn/v2/bundle/").await?.len() == 1, "the budget is exceeded");

    cluster.stop(2).await?;
    let publish = cluster.write_large("4.0.0", 102)?;
    let error = cli.stderr(exit::UNAVAILABLE, &publish).await?;
    assert_contains(&error, &["no second controller", "--etcd-budget"])?;
    cluster.start(2).await?;
    assert_contains(&cli.stderr(exit::OK, &publish).await?, &["the disks of node-0 and node-2"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn switching_between_two_large_versions_keeps_both_in_etcd() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &["CAIRN_ETCD_BUDGET=64KiB"]).await?;
    let cli = cluster.cli(0)?;
    let old = ("1.0.0", cluster.write_large("1.0.0", 40)?);
    let new = ("2.0.0", cluster.write_large("2.0.0", 41)?);
    for (version, publish) in [&old, &new] {
        cli.ok(publish).await?;
        cluster.release(PROD, version).await?;
        ensure!(cli.json(publish).await?["storage"]["etcd"] == true, "{version} is not stored");
    }
    await_usage(&cluster, 0, 1, 1).await?;
    for (version, publish) in [&old, &new, &old] {
        cli.ok(&format!("rollback --to {version} --override --reason test")).await?;
        // Publishing waits for a content sync with etcd.
        cli.ok(publish).await?;
        ensure!(
            cluster.etcd_entries("/cairn/v2/bundle/").await?.len() == 2,
            "a version was evicted"
        );
    }
    Ok(())
}

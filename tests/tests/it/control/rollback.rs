//! `cairn rollback` reaches the intended version and never goes one too far.

use anyhow::{Result, ensure};
use cairn_harness::deadline;

use super::fixture::{Cluster, PROD, exit, find};

/// A cluster on which 2.0.0 has replaced 1.0.0, and 3.0.0 is published.
async fn two_releases(agents: usize) -> Result<Cluster> {
    let cluster = Cluster::of(agents).await?;
    cluster.publish(3).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    Ok(cluster)
}

/// Runs a command that must exit with `code` and leave 2.0.0 live at the same generation.
async fn assert_no_change(cluster: &Cluster, code: i32, command: &str) -> Result<()> {
    let before = cluster.record(PROD).await?;
    cluster.cli(0)?.exits(code, command).await?;
    let after = cluster.record(PROD).await?;
    ensure!(after == before, "`{command}` changed {before} to {after}");
    cluster.assert_live(PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_to_the_live_version_succeeds_and_changes_nothing() -> Result<()> {
    let _serial = deadline::lock();
    let cluster = two_releases(1).await?;
    assert_no_change(&cluster, exit::OK, "rollback --to 2.0.0 --reason test").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_after_an_automatic_rollback_keeps_the_good_version() -> Result<()> {
    let _serial = deadline::lock();
    let cluster = two_releases(1).await?;
    cluster.start_canary(0, "3.0.0").await?;
    cluster.signal_failure(0, PROD).await?;
    cluster.await_live(PROD, "2.0.0").await?;

    assert_no_change(&cluster, exit::CONFLICT, "rollback --reason test").await?;
    assert_no_change(&cluster, exit::OK, "rollback --to 2.0.0 --reason test").await?;

    // An operator who names the older version still gets it.
    cluster.cli(0)?.ok("rollback --to 1.0.0 --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_to_the_baseline_aborts_a_running_rollout() -> Result<()> {
    let _serial = deadline::lock();
    let cluster = two_releases(2).await?;
    cluster.start_canary(1, "3.0.0").await?;

    // Agent 0 serves 2.0.0 already, which must not be mistaken for "nothing to do".
    cluster.cli(0)?.ok("rollback --to 2.0.0 --reason test").await?;
    cluster.assert_live(PROD, "2.0.0").await?;
    find(&cluster.record(PROD).await?["quarantined"], "version", "3.0.0").map(drop)
}

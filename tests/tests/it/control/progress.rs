//! A rollout ends: it completes, rolls back when too many nodes fail, or is reported as stalled.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, eventually, exit, find};

async fn cluster_with_baseline(agents: usize) -> Result<Cluster> {
    let cluster = Cluster::with_agents(agents).await?;
    cluster.publish(3).await?;
    cluster.release(PROD, "1.0.0").await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_is_reported_as_stalled_after_its_progress_deadline() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(2).await?;
    let cli = cluster.cli(0)?;
    // The rollout starts paused, so that the step cannot pass before its only node has stopped.
    let rollout = "rollout 2.0.0 --steps label=node-1,100% --bake 1s --progress-deadline 2s \
        --manual --reason test";
    cli.ok(rollout).await?;
    let mut watch = cli.spawn(&format!("{rollout} --watch -o json"))?;
    watch.line(|_| true).await?;
    let progress = cli.json("rollout status").await?;
    ensure!(progress["stalled"] != true, "{progress}");

    cluster.stop(1).await?;
    cli.ok("rollout resume --reason test").await?;
    watch.exits(exit::TIMEOUT).await?;
    let progress = cli.json("rollout status").await?;
    ensure!(progress["stalled"] == true && progress["rollout"]["step"] == 1, "{progress}");
    let blocker = cluster.await_blocker("rollout_stalled").await?;
    ensure!(blocker["channel"] == PROD, "{blocker}");

    cli.ok("rollout abort --reason test").await?;
    cluster.await_unblocked(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_deadline_does_not_include_bake_time() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(1).await?;
    let rollout = "rollout 2.0.0 --steps 100% --bake 9s --progress-deadline 8s --watch";
    cluster.cli(0)?.ok(&format!("{rollout} --reason test")).await?;
    cluster.await_live(PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_failing_percentage_is_a_share_of_the_step_rounded_down() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(3).await?;
    let cli = cluster.cli(0)?;
    let gates = "--max-failing 50% --bake 10m --reason test";

    // 50% of a one-node step rounds down to 0, although 50% of the channel would be 1.
    cli.ok(&format!("rollout 2.0.0 --steps label=node-1,100% {gates}")).await?;
    cluster.signal_failure(1, PROD).await?;
    cluster.await_live(PROD, "1.0.0").await?;

    // Half of three nodes is one.
    cli.ok(&format!("rollout 3.0.0 --steps 100% {gates}")).await?;
    cluster.signal_failure(1, PROD).await?;
    eventually(async || {
        let progress = cli.json("rollout status").await?;
        let failed = find(&progress["nodes"], "name", "node-1")?["stage"] == "failed";
        ensure!(failed && progress["state"] == "holds", "one failure is not tolerated: {progress}");
        Ok(())
    })
    .await?;
    cluster.signal_failure(2, PROD).await?;
    cluster.await_live(PROD, "1.0.0").await
}

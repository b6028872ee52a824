//! Listing the channels of a cluster, and deleting unused ones.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, eventually, exit, find, items};

const EVENT: &str = "hunt/event";

/// Waits until agent 0 lists exactly these channels, at these versions.
async fn await_listed(cluster: &Cluster, expected: &[(&str, &str)]) -> Result<()> {
    eventually(async || {
        let listed = &cluster.get(0, "/v1/channels").await?["channels"];
        ensure!(items(listed).len() == expected.len(), "expected {expected:?}, got {listed}");
        for (channel, version) in expected {
            ensure!(find(listed, "channel", channel)?["version"] == *version, "{listed}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn unused_channel_is_deleted_and_can_be_created_again() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.add_agent(&[EVENT], &[]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.await_convergence().await?;
    cluster.cli(1)?.ok("rollout 1.0.0 --reason test").await?;

    // Agent 0 also lists the channel that it does not serve.
    let cli = cluster.cli(0)?;
    await_listed(&cluster, &[(PROD, "1.0.0"), (EVENT, "1.0.0")]).await?;
    let table = cli.ok("channels").await?;
    ensure!(table.contains(PROD) && table.contains(EVENT), "{table}");

    let delete = format!("channels delete {EVENT} --reason test");
    cli.exits(exit::CONFLICT, &delete).await?;
    await_listed(&cluster, &[(PROD, "1.0.0"), (EVENT, "1.0.0")]).await?;

    cluster.stop(1).await?;
    cli.ok(&delete).await?;
    await_listed(&cluster, &[(PROD, "1.0.0")]).await?;

    cluster.start(1).await?;
    cluster.await_convergence().await?;
    cluster.cli(1)?.ok("rollout 2.0.0 --reason test").await?;
    cluster.assert_serves(1, EVENT, "2.0.0").await?;
    await_listed(&cluster, &[(PROD, "1.0.0"), (EVENT, "2.0.0")]).await
}

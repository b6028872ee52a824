//! Listing the channels of a cluster, naming one of several, and deleting unused ones.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, Role, assert_contains, eventually, exit, find, items};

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
async fn a_change_at_a_controller_names_one_of_several_channels() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add(Role::SeedsOnly, &[EVENT], &[]).await?;
    cluster.publish(3).await?;
    let cli = cluster.cli(0)?.env("CAIRN_CONTEXTS", cluster.path("contexts.toml"));
    // The other channel has had no release yet.
    cli.ok("rollout 1.0.0 --reason test").await?;
    cli.ok("rollout 2.0.0 --reason test").await?;
    cluster.release(EVENT, "1.0.0").await?;

    let generation = cluster.generation(PROD).await?;
    for change in [
        "rollout 3.0.0 --reason test",
        "rollout promote --reason test",
        "rollout abort --reason test",
        "rollout freeze --reason test",
        "rollback --reason test",
        "rollback --break-glass --reason test",
        "kill pay --reason test",
        "unkill pay --reason test",
        "chart package 3.0.0",
    ] {
        let refusal = cli.stderr(exit::USAGE, change).await?;
        assert_contains(&refusal, &[EVENT, &format!("`cairn {change} --channel {PROD}`")])?;
    }
    ensure!(cluster.generation(PROD).await? == generation);
    ensure!(cluster.fired_rules(0).await? == ["pay"]);
    for read in [
        "history",
        "kill",
        "rollout status",
        "rollout 3.0.0 --plan",
        "rollback --plan --reason test",
    ] {
        cli.ok(read).await?;
    }

    cluster.cli(1)?.ok("kill pay --reason test").await?;
    ensure!(cluster.fired_rules(1).await?.is_empty() && cluster.fired_rules(0).await? == ["pay"]);
    cli.channel(PROD).ok("kill pay --reason test").await?;
    cli.ok(&format!("context set game --addr http://{} --channel {PROD}", cluster.api(0)?)).await?;
    cli.ok("unkill pay --reason test --in game").await?;

    // A channel counts while its hosts are down, and until it is deleted.
    cluster.stop(1).await?;
    cli.exits(exit::USAGE, "rollback --reason test").await?;
    cli.ok(&format!("channels delete {EVENT} --reason test")).await?;
    cli.ok("rollback --reason test").await?;
    cluster.assert_serves(0, PROD, "1.0.0").await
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

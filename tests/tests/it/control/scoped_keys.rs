//! `keys add --channel` limits an operator or bridge key to some channels, and `--ruleset` a publisher.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cli, Cluster, PROD, exit, items};

/// Starts an agent and makes 1.0.0, then 2.0.0, live on each channel. 3.0.0 is only published.
async fn start(cluster: &mut Cluster, rulesets: &[&str], channels: &[&str]) -> Result<()> {
    cluster.add_agent(channels, &[]).await?;
    for ruleset in rulesets {
        for version in ["1.0.0", "2.0.0", "3.0.0"] {
            cluster.publish_files(ruleset, version, &[("rewards", "pay")]).await?;
        }
    }
    for channel in channels {
        cluster.release(channel, "1.0.0").await?;
        cluster.release(channel, "2.0.0").await?;
    }
    Ok(())
}

async fn assert_can_release(cluster: &Cluster, cli: &Cli, channel: &str) -> Result<()> {
    cli.channel(channel).ok("rollout 3.0.0 --reason test").await?;
    cluster.assert_live(channel, "3.0.0").await?;
    cli.channel(channel).ok("rollback --reason test").await?;
    cluster.assert_live(channel, "2.0.0").await
}

async fn assert_out_of_scope(cluster: &Cluster, cli: &Cli, channel: &str) -> Result<()> {
    let generation = cluster.generation(channel).await?;
    for command in ["rollout 3.0.0", "rollback", "rollback --break-glass", "kill pay"] {
        cli.channel(channel).exits(exit::USAGE, &format!("{command} --reason test")).await?;
    }
    ensure!(cluster.generation(channel).await? == generation, "{channel} was changed");
    let ruleset = cluster.ruleset(0, channel).await?;
    ensure!(ruleset["version"] == "2.0.0" && items(&ruleset["off"]).is_empty(), "{ruleset}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_key_works_only_within_its_scope() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("team", "operator", "--channel hunt/* --channel hunter/staging").await?;
    // `hunter` starts with `hunt`, but `hunt/*` does not cover it.
    start(&mut cluster, &["hunt", "hunter"], &[PROD, "hunter/staging", "hunter/prod"]).await?;
    let team = cluster.cli(0)?.keys("team");

    assert_out_of_scope(&cluster, &team, "hunter/prod").await?;
    for channel in [PROD, "hunter/staging"] {
        assert_can_release(&cluster, &team, channel).await?;
        team.channel(channel).ok("kill pay --reason test").await?;
        let ruleset = cluster.ruleset(0, channel).await?;
        ensure!(items(&ruleset["off"]) == ["pay"], "{ruleset}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_key_works_only_within_its_scope() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_bridge_key("bridge", "--channel hunt/staging").await?;
    start(&mut cluster, &["hunt"], &[PROD, "hunt/staging"]).await?;
    let bridge = cluster.cli(0)?.keys("bridge");

    assert_out_of_scope(&cluster, &bridge, PROD).await?;
    assert_can_release(&cluster, &bridge, "hunt/staging").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scope_requires_the_operator_or_bridge_role() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::embedded().await?;
    cluster.add_key("both", "publisher", "--role operator --channel hunt/*").await?;

    let list = std::fs::read(cluster.path("keys/keys.list"))?;
    for role in ["publisher", "controller"] {
        let add = format!("keys add keys other --role {role} --channel hunt/* --out other/new.key");
        cluster.offline_cli().exits(exit::USAGE, &add).await?;
    }
    ensure!(std::fs::read(cluster.path("keys/keys.list"))? == list, "the key list was changed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publisher_key_works_only_within_its_scope() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("team", "publisher", "--ruleset hunt").await?;
    for flags in ["operator --ruleset hunt", "publisher --ruleset hunt/*"] {
        let add = format!("keys add keys other --out other/new.key --role {flags}");
        cluster.offline_cli().exits(exit::USAGE, &add).await?;
    }
    // A later change of the list keeps the scope.
    cluster.add_key("other", "publisher", "").await?;
    let keys = cluster.offline_cli().ok("keys show keys").await?;
    ensure!(keys.contains("publisher of hunt"), "{keys}");

    cluster.add_agent(&[PROD], &[]).await?;
    let team = cluster.cli(0)?.keys("team");
    let folder = cluster.write_rules("hunter", "1.0.0", &[("rewards", "pay")])?;
    let publish = format!("publish {folder} --version 1.0.0");
    let error = team.stderr(exit::FINDINGS, &publish).await?;
    ensure!(error.contains("team may publish only hunt, not hunter"), "{error}");
    let folder = cluster.write_rules("hunt", "1.0.0", &[("rewards", "pay")])?;
    team.ok(&format!("publish {folder} --version 1.0.0 --revision c0ffee7")).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.publish_files("hunt", "2.0.0", &[("rewards", "pay")]).await?;
    cluster.release(PROD, "2.0.0").await?;

    cluster.revoke(0, "team", "--keep-live").await?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    let table = cluster.cli(0)?.ok("history --limit 1").await?;
    ensure!(table.contains("team (revoked)  c0ffee7"), "{table}");
    let first = cluster.get(0, "/v1/versions").await?["versions"][0].take();
    ensure!(first["publisher"]["name"] == "team" && first["revision"] == "c0ffee7", "{first}");
    Ok(())
}

//! A command exits with 0 only if its own version went live, and counts every node of the channel.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, eventually, exit, items};

/// Stays at its first step, on agent 0, until something else ends it.
const CANARY: &str = "rollout 2.0.0 --steps label=node-0,100% --bake 10m --reason test";

async fn cluster_with_baseline() -> Result<Cluster> {
    let cluster = Cluster::with_agents(1).await?;
    cluster.publish(3).await?;
    cluster.release(PROD, "1.0.0").await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_and_failures_are_counted_on_all_of_64_channels() -> Result<()> {
    let _slot = slot::take();
    let names: Vec<_> = (1..=64).map(|number| format!("hunt/region-{number:02}")).collect();
    let channels: Vec<_> = names.iter().map(String::as_str).collect();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&channels, &[]).await?;
    cluster.add_agent(&channels, &[]).await?;
    cluster.publish(2).await?;

    for channel in &channels {
        let report = cluster.cli(0)?.channel(channel).json("rollout 1.0.0 --reason test").await?;
        ensure!(report["nodes"] == 2 && report["active"] == 2, "{report}");
        cluster.assert_live(channel, "1.0.0").await?;
    }
    let report = cluster.cli(0)?.channel(channels[63]).json("kill pay --reason test").await?;
    ensure!(report["nodes"] == 2 && report["confirmed"] == 2, "{report}");
    eventually(async || {
        let reported = items(&cluster.status(0).await?["members"][0]["channels"]).len();
        ensure!(reported == channels.len(), "the member reports {reported} channels");
        Ok(())
    })
    .await?;

    // The canary is not the leader, so its failure has to travel by gossip.
    let channel = channels[59];
    let cli = cluster.cli(0)?.channel(channel);
    let watch =
        cli.spawn("rollout 2.0.0 --steps label=node-1,100% --bake 10m --watch --reason test")?;
    cluster.await_version(1, channel, "2.0.0").await?;
    cluster.signal_failure(1, channel).await?;
    watch.exits(exit::ROLLED_BACK).await?;
    cluster.await_live(channel, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_end_with_the_last_activation_and_name_a_dead_node() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    let (cli, next) = (cluster.cli(0)?, cluster.generation(PROD).await? + 1);
    let path = |wait| format!("/v1/status?channel={PROD}&generation={next}&wait={wait}");
    let active = async |wait| {
        let status = cluster.get(0, &path(wait)).await?;
        anyhow::Ok(status["members"][0]["channels"][0]["active"].clone())
    };
    ensure!(active("1ms").await? == "1.0.0");
    let (served, _) = tokio::try_join!(active("60s"), cli.ok("rollout 2.0.0 --reason test"))?;
    ensure!(served == "2.0.0", "the long poll ended at {served}");

    cluster.agents[1].kill().await?;
    let mut rollback = cli.spawn("rollback --reason test -o json")?;
    let line = rollback.until_stderr("1.0.0 is active on every host that answers (1/2").await?;
    ensure!(line.contains("silent: node-1"), "{line}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_exits_with_a_conflict_when_another_rollout_replaces_its_own() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline().await?;
    let cli = cluster.cli(0)?;
    let watch = cli.spawn(&format!("{CANARY} --watch"))?;
    cluster.await_version(0, PROD, "2.0.0").await?;

    cli.ok("rollout 3.0.0 --steps label=node-0,100% --bake 500ms --watch --reason test").await?;
    watch.exits(exit::CONFLICT).await?;
    cluster.await_live(PROD, "3.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeating_a_rollout_command_follows_the_running_rollout() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline().await?;
    let cli = cluster.cli(0)?;
    cli.ok(CANARY).await?;
    let generation = cluster.generation(PROD).await?;

    cli.ok(CANARY).await?;
    let mut watch = cli.spawn(&format!("{CANARY} --watch -o json"))?;
    watch.line(|_| true).await?;
    let without_steps = async |version: &str| {
        let mut command = cli.spawn(&format!("rollout {version} --reason test"))?;
        command.until_stderr("is at step 1 of 2").await?;
        anyhow::Ok(command)
    };
    let waiting = without_steps("2.0.0").await?;
    ensure!(cluster.generation(PROD).await? == generation, "a new generation was written");

    cli.ok("rollout pause --reason doubts").await?;
    waiting.exits(exit::CONFLICT).await?;
    let error = cli.stderr(exit::CONFLICT, "rollout 2.0.0 --reason test").await?;
    let parts = ["is paused", "doubts", "promote --all --channel hunt/prod --from 2.0.0"];
    ensure!(parts.iter().all(|part| error.contains(part)), "{error}");
    cli.ok("rollout resume --reason test").await?;

    let waiting = without_steps("2.0.0").await?;
    cli.ok("rollout abort --reason test").await?;
    waiting.exits(exit::ROLLED_BACK).await?;
    watch.exits(exit::ROLLED_BACK).await?;

    cluster.start_canary(0, "3.0.0").await?;
    let waiting = without_steps("3.0.0").await?;
    cli.ok("rollout promote --all --reason test").await?;
    waiting.exits(exit::OK).await?;
    cluster.assert_live(PROD, "3.0.0").await
}

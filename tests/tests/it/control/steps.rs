//! A staged rollout that could not work as written is a usage error and changes nothing.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, NO_GAMES, PROD, exit};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_that_matches_no_live_node_with_games_is_refused() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[PROD], &["CAIRN_ZONE=eu"]).await?;
    cluster.add_agent(&[PROD], &["CAIRN_ZONE=control", NO_GAMES]).await?;
    cluster.add_agent(&[PROD], &["CAIRN_ZONE=drained"]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.stop(2).await?;
    let (cli, generation) = (cluster.cli(0)?, cluster.generation(PROD).await?);
    let rollout = |steps| format!("rollout 2.0.0 --steps {steps},100% --bake 10m --reason test");

    let unknown = ["label=typo", "zone=typo", "zone=eu,label=typo"];
    let without_games = ["label=node-1", "zone=control"];
    let stopped = ["label=node-2", "zone=drained"];
    for steps in unknown.into_iter().chain(without_games).chain(stopped) {
        cli.exits(exit::USAGE, &rollout(steps)).await?;
    }
    ensure!(cluster.generation(PROD).await? == generation, "a new generation was written");

    cli.ok(&rollout("zone=eu")).await?;
    cluster.assert_serves(0, PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_flags_require_steps() -> Result<()> {
    let _slot = slot::take();
    const FLAGS: [&str; 6] = [
        "--manual",
        "--bake 10m",
        "--max-failing 1",
        "--max-refused 2%",
        "--max-p99 1s",
        "--progress-deadline 1m",
    ];
    let cluster = Cluster::with_agents(1).await?;
    cluster.publish(3).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    let (cli, generation) = (cluster.cli(0)?, cluster.generation(PROD).await?);

    for command in ["rollout 3.0.0", "rollback"] {
        for flag in FLAGS {
            cli.exits(exit::USAGE, &format!("{command} {flag} --reason test")).await?;
        }
    }
    ensure!(cluster.generation(PROD).await? == generation, "a new generation was written");

    cli.ok(&format!("rollback --staged {} --reason test", FLAGS.join(" "))).await?;
    let record = cluster.record(PROD).await?;
    ensure!(record["version"] == "1.0.0" && record["rollout"]["paused"] == true, "{record}");
    Ok(())
}

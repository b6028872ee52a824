//! Agents that stop while their games run.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use super::{Game, await_games, cluster_with_baseline, publish};
use crate::control::fixture::{PROD, assert_contains};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_name_a_stopped_agent_until_it_returns_unless_its_games_ended_first() -> Result<()>
{
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[&[], &[]]).await?;
    publish(&cluster, "2.0.0", &[(">= 10", ">= 11")]).await?;
    cluster.release(PROD, "2.0.0").await?;
    let mut stranded = Game::connect(&cluster, 1)?;
    let retired = Game::connect(&cluster, 2)?;
    await_games(&cluster, 1, true).await?;
    await_games(&cluster, 2, true).await?;
    retired.0.close();
    await_games(&cluster, 2, false).await?;
    cluster.stop(1).await?;
    cluster.stop(2).await?;

    let kill = cluster.cli(0)?.json("kill loot --reason test").await?;
    ensure!(kill["stopped"] == json!(["node-1"]) && kill["nodes"] == 1, "{kill}");
    // No peer is left to tell the controller.
    cluster.stop(0).await?;
    cluster.start(0).await?;
    let rollback = cluster.cli(0)?.ok("rollback --reason test").await?;
    assert_contains(&rollback, &["on 1/2 nodes", "agent STOPPED while games ran: node-1\n"])?;

    cluster.start(1).await?;
    stranded.await_state("1.0.0", &["loot"]).await?;
    let unkill = cluster.cli(0)?.json("unkill loot --reason test").await?;
    ensure!(unkill.get("stopped").is_none() && unkill["nodes"] == 2, "{unkill}");
    Ok(())
}

//! Upgrading is enough to make an old fleet's decisions durable.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::Value;

use super::cluster::{Cluster, HOSTS, Release, Via};
use crate::control::fixture::exit;

const OLD: Via = Via { cli: Release::Old, host: 0 };
const CURRENT: Via = Via { cli: Release::Current, host: 0 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn upgraded_fleet_survives_loss_of_all_disks() -> Result<()> {
    let _slot = slot::take();
    let cluster = &mut Cluster::start(Release::Old).await?;
    // More generations than a channel record holds.
    for _ in 2..=6 {
        cluster.release(OLD).await?;
    }
    cluster.change(OLD, "kill bonus").await?;
    cluster.cli(OLD)?.ok("keys add keys leaked --role operator --out leaked/operator.key").await?;
    let first_list = std::fs::read(cluster.fleet.path("keys/keys.list"))?;
    cluster.cli(OLD)?.ok("keys revoke keys leaked").await?;
    cluster.cli(OLD)?.ok("keys send keys").await?;
    // The hosts' trust files still authorise the key.
    std::fs::write(cluster.fleet.path("keys/keys.list"), first_list)?;
    let before = history(cluster).await?;
    ensure!(before.len() == 6, "history: {before:?}");

    for host in 0..HOSTS {
        cluster.restart(host, Release::Current).await?;
        cluster.all_serve("1.0.6").await?;
        cluster.assert_fired(&["reward"]).await?;
    }
    let is_durable = |statuses: &[(usize, Value)]| {
        statuses.iter().all(|(_, status)| {
            let durability = &status["durability"];
            status["fleet"].is_string()
                && durability["pending"].as_array().is_some_and(Vec::is_empty)
                && durability["content"]["versions"] == 6
        })
    };
    cluster.fleet.until("everything is durable", is_durable).await?;
    let fleet = cluster.fleet.agents[0].status().await?["fleet"].take();

    cluster.fleet.lose_all_disks().await?;
    for agent in &cluster.fleet.agents {
        agent.ready().await?;
    }
    cluster.all_serve("1.0.6").await?;
    cluster.assert_fired(&["reward"]).await?;
    for agent in &cluster.fleet.agents {
        ensure!(agent.status().await?["fleet"] == fleet, "{} is in another fleet", agent.name());
    }
    let after = history(cluster).await?;
    ensure!(after == before, "the history is {after:?}, and was {before:?}");
    let refused = cluster.cli(CURRENT)?.run("rollback --reason test --keys leaked").await?;
    ensure!(!refused.status.success() && refused.stderr.contains("revoked"), "{refused}");
    cluster.change(CURRENT, "rollback").await?;
    cluster.all_serve("1.0.5").await?;

    // The previous CLI goes further with an identical command, once the agent has its receipt.
    let old_cli = cluster.cli(OLD)?;
    for version in ["1.0.4", "1.0.3"] {
        old_cli.ok("rollback --reason further").await?;
        cluster.all_serve(version).await?;
    }
    cluster.cli(CURRENT)?.exits(exit::CONFLICT, "rollback --reason test").await?;
    cluster.cli(CURRENT)?.ok("rollback --reason further").await?;
    cluster.all_serve("1.0.3").await
}

/// The generations of the channel, newest first, by the digests of their directives.
async fn history(cluster: &Cluster) -> Result<Vec<Value>> {
    let history = cluster.cli(CURRENT)?.json("history").await?;
    let generations = history["generations"].as_array().into_iter().flatten();
    Ok(generations.map(|generation| generation["directive"].clone()).collect())
}

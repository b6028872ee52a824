//! The decisions of a fleet of the previous release become durable through the upgrade alone.

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use serde_json::Value;

use super::cluster::{Cluster, HOSTS, Release, Via};

const PREVIOUS: Via = Via { cli: Release::Previous, host: 0 };
const CURRENT: Via = Via { cli: Release::Current, host: 0 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and a build of the previous release"]
async fn an_upgraded_fleet_survives_the_loss_of_every_disk() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::start().await?;
    let outcome = upgrade_and_lose_disks(&mut cluster).await;
    outcome.inspect_err(|_| cluster.print_logs())
}

/// The generations of the channel, newest first, by the digests of their directives.
async fn history(cluster: &Cluster) -> Result<Vec<Value>> {
    let output = cluster.try_run(CURRENT, "history -o json").await?;
    let history: Value = serde_json::from_slice(&output.stdout).context(format!("{output:?}"))?;
    let generations = history["generations"].as_array().into_iter().flatten();
    Ok(generations.map(|generation| generation["directive"].clone()).collect())
}

async fn upgrade_and_lose_disks(cluster: &mut Cluster) -> Result<()> {
    // More generations than a channel record holds.
    for _ in 2..=6 {
        cluster.release(PREVIOUS).await?;
    }
    cluster.change(PREVIOUS, "kill bonus").await?;
    let directory = cluster.fleet.directory().display().to_string();
    let (trust, leaked) = (format!("{directory}/trust"), format!("{directory}/leaked"));
    let add = format!("keys add {trust} leaked --role operator --out {leaked}/operator.key");
    cluster.run(PREVIOUS, &add).await?;
    let first_list = std::fs::read(format!("{trust}/keys.list"))?;
    cluster.run(PREVIOUS, &format!("keys revoke {trust} leaked")).await?;
    cluster.run(PREVIOUS, &format!("keys send {trust}")).await?;
    // The hosts' trust files still authorise the key.
    std::fs::write(format!("{trust}/keys.list"), first_list)?;
    let before = history(cluster).await?;
    ensure!(before.len() == 6, "history: {before:?}");

    for host in 0..HOSTS {
        cluster.restart(host, Release::Current).await?;
        cluster.all_serve("1.0.6").await?;
        cluster.all_fire(&["reward"]).await?;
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

    cluster.lose_all_disks().await?;
    cluster.all_serve("1.0.6").await?;
    cluster.all_fire(&["reward"]).await?;
    for agent in &cluster.fleet.agents {
        ensure!(agent.status().await?["fleet"] == fleet, "{} is in another fleet", agent.name());
    }
    let after = history(cluster).await?;
    ensure!(after == before, "the history is {after:?}, and was {before:?}");
    let refused =
        cluster.try_run(CURRENT, &format!("rollback --reason test --keys {leaked}")).await?;
    let is_revoked = String::from_utf8_lossy(&refused.stderr).contains("revoked");
    ensure!(!refused.status.success() && is_revoked, "{refused:?}");
    cluster.change(CURRENT, "rollback").await?;
    cluster.all_serve("1.0.5").await
}

//! A percentage rollout whose canary leaves, on hosts of the previous release.

use anyhow::{Result, bail};
use cairn_harness::{eventually, slot};

use super::cluster::{Cluster, HOSTS, Release, Via};
use crate::control::fixture::assert_contains;

/// Waits until a running host serves `version`, and returns it.
async fn await_canary(cluster: &Cluster, version: &str) -> Result<usize> {
    eventually(async || {
        for host in cluster.fleet.running() {
            if cluster.live_version(host).await? == version {
                return Ok(host);
            }
        }
        bail!("no host serves {version}")
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn a_mixed_fleet_completes_a_percentage_step_whose_canary_is_replaced() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(Release::Current).await?;
    let leader = cluster.leader().await?;
    let spare = (leader + 1) % HOSTS;
    for host in (0..HOSTS).filter(|host| ![leader, spare].contains(host)) {
        cluster.restart(host, Release::Old).await?;
    }
    let via = Via { cli: Release::Current, host: leader };
    let version = cluster.publish(via).await?;
    cluster.change(via, &format!("rollout {version} --steps 1%,100% --bake 1s --manual")).await?;
    let first = await_canary(&cluster, &version).await?;
    cluster.fleet.stop(first).await?;

    let via = Via { host: if first == leader { spare } else { leader }, ..via };
    cluster.change(via, "rollout resume").await?;
    // The stopped host does not hold the rollout, and catches up afterwards.
    cluster.cli(via)?.ok("rollout status --watch").await?;
    assert_contains(&cluster.cli(via)?.ok("history").await?, &["another node was added"])?;
    cluster.fleet.start(first).await?;
    cluster.all_serve(&version).await
}

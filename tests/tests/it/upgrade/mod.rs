//! Rolling upgrades and downgrades: a fleet moves between the previous release and the binary under test, host by host.
//!
//! `CAIRN_PREVIOUS` names that release's binary. `cargo xtask verify` provides it.

mod cluster;
mod disks;
mod events;
mod freeze;
mod load;
mod release;
mod replacement;
mod requests;
mod transfer;

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use self::cluster::{Cluster, HOSTS, Release, Via};
use self::load::Load;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn previous_release_upgrades_under_load() -> Result<()> {
    let _slot = slot::take();
    let cluster = &mut Cluster::start(Release::Old).await?;
    let mut load = Load::start(&cluster.fleet);
    load.await_progress().await?;
    // The leader goes last, so that an old leader drives the rollouts of upgraded agents.
    let leader = cluster.leader().await?;
    for (upgraded_count, host) in (1..).zip((0..HOSTS).filter(|host| *host != leader)) {
        replace_mid_rollout(cluster, host, leader, Release::Current).await?;
        if upgraded_count == HOSTS / 2 {
            run_operations(cluster, &mut load, &[host, leader]).await?;
        }
    }
    // Now an upgraded leader drives an old agent, which restarts on records of the new binary.
    let upgraded = (leader + 1) % HOSTS;
    cluster.restart(leader, Release::Old).await?;
    ensure!(cluster.leader().await? != leader, "the old agent is still the leader");
    run_operations(cluster, &mut load, &[upgraded, leader]).await?;

    replace_mid_rollout(cluster, leader, upgraded, Release::Current).await?;
    run_operations(cluster, &mut load, &[leader]).await?;
    load.verify(&cluster.fleet).await
}

/// The old binary gets keys, state directories and etcd records that only the new one has written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn fleet_downgrades_to_the_previous_release_under_load() -> Result<()> {
    let _slot = slot::take();
    let cluster = &mut Cluster::start(Release::Current).await?;
    let mut load = Load::start(&cluster.fleet);
    for host in 0..HOSTS {
        load.await_progress().await?;
        replace_mid_rollout(cluster, host, (host + 1) % HOSTS, Release::Old).await?;
    }
    run_operations(cluster, &mut load, &[0]).await?;
    load.verify(&cluster.fleet).await
}

/// Moves `host` to a release while a kill switch is set and a staged rollout is paused with `canary` in its step.
async fn replace_mid_rollout(
    cluster: &mut Cluster,
    host: usize,
    canary: usize,
    to: Release,
) -> Result<()> {
    let before = Via { cli: to.other(), host };
    let after = Via { cli: to, host };
    let baseline = cluster.live_version(host).await?;
    let version = cluster.publish(before).await?;
    let steps = format!("--steps label={},100% --bake 1s --manual", cluster.name(canary));
    cluster.change(before, &format!("rollout {version} {steps}")).await?;
    cluster.change(before, "kill bonus").await?;

    cluster.restart(host, to).await?;
    ensure!(cluster.live_version(host).await? == baseline, "host {host} left the baseline");
    ensure!(cluster.live_version(canary).await? == version, "the canary left {version}");
    cluster.assert_fired(&["reward"]).await?;

    cluster.change(after, "unkill bonus").await?;
    cluster.change(after, "rollout resume").await?;
    cluster.cli(after)?.ok("rollout status --watch").await?;
    cluster.all_serve(&version).await?;
    cluster.assert_fired(&["bonus", "reward"]).await
}

/// Runs every operation with each release's CLI at each of `hosts`, and undoes it with the other CLI at the
/// next host.
async fn run_operations(cluster: &mut Cluster, load: &mut Load, hosts: &[usize]) -> Result<()> {
    for (index, &host) in hosts.iter().enumerate() {
        for cli in [Release::Old, Release::Current] {
            let via = Via { cli, host };
            let undo = Via { cli: cli.other(), host: hosts[(index + 1) % hosts.len()] };
            let outcome = release_kill_and_roll_back(cluster, via, undo).await;
            outcome.with_context(|| format!("{via:?}, undone by {undo:?}; {cluster}"))?;
            load.await_progress().await?;
        }
    }
    Ok(())
}

async fn release_kill_and_roll_back(cluster: &mut Cluster, via: Via, undo: Via) -> Result<()> {
    let good = cluster.release(via).await?;
    cluster.change(via, "kill bonus").await?;
    cluster.assert_fired(&["reward"]).await?;

    let bad = cluster.publish(via).await?;
    cluster.change(via, &format!("rollout {bad} --steps 50%,100% --bake 500ms --watch")).await?;
    cluster.all_serve(&bad).await?;
    cluster.assert_fired(&["reward"]).await?;

    cluster.change(undo, "rollback").await?;
    cluster.all_serve(&good).await?;
    cluster.change(undo, "unkill bonus").await?;
    cluster.assert_fired(&["bonus", "reward"]).await
}

//! Rolling upgrades and downgrades: a fleet moves between an old release and the binary under test, host by host.
//!
//! [`release`] lists the old releases and the variables that name their binaries. `cargo xtask verify`
//! provides the previous release, and `cargo xtask nightly` the older ones.

mod cluster;
mod disks;
mod events;
mod load;
mod loot;
mod monthly;
mod release;
mod replacement;
mod requests;
mod revocation;
mod scopes;
mod targeting;
mod transfer;

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use self::cluster::{Cluster, HOSTS, Release, Via};
use self::load::Load;
use self::release::{BEFORE_0_7, BEFORE_0_8, OLDEST, PREVIOUS};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn previous_release_upgrades_under_load() -> Result<()> {
    let _slot = slot::take();
    upgrade_under_load(&mut Cluster::start(PREVIOUS).await?, &[2]).await
}

/// The old binary gets keys, state directories and etcd records that only the new one has written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn fleet_downgrades_to_the_previous_release_under_load() -> Result<()> {
    let _slot = slot::take();
    let cluster = &mut Cluster::start_with(Release::Current, PREVIOUS).await?;
    let mut load = Load::start(&cluster.fleet);
    for host in 0..HOSTS {
        load.await_progress().await?;
        replace_mid_rollout(cluster, host, (host + 1) % HOSTS, Release::Old).await?;
    }
    run_operations(cluster, &mut load, &[0]).await?;
    load.verify(&cluster.fleet).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.7.0"]
async fn release_before_gossip_5_upgrades_under_load() -> Result<()> {
    let _slot = slot::take();
    upgrade_under_load(&mut Cluster::start(BEFORE_0_8).await?, &[2]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.1.0"]
async fn oldest_release_upgrades_under_load() -> Result<()> {
    let _slot = slot::take();
    upgrade_under_load(&mut Cluster::start(OLDEST).await?, &[1, 2, 3]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.1.0"]
async fn new_rollout_options_are_refused_until_every_agent_is_upgraded() -> Result<()> {
    let _slot = slot::take();
    gate_new_options(&mut Cluster::start(OLDEST).await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.6.0"]
async fn a_host_that_is_downgraded_after_on_stall_follows_the_next_rollback() -> Result<()> {
    let _slot = slot::take();
    let cluster = &mut Cluster::start_with(Release::Current, BEFORE_0_7).await?;
    let via = Via { cli: Release::Current, host: 0 };
    let good = cluster.release(via).await?;
    let bad = cluster.publish(via).await?;
    let rollout =
        format!("rollout {bad} --steps 50%,100% --bake 500ms --on-stall rollback --watch");
    cluster.change(via, &rollout).await?;
    cluster.restart(1, Release::Old).await?;
    cluster.change(via, "rollback").await?;
    cluster.all_serve(&good).await
}

/// Under the old leader, every operation runs when the number of upgraded hosts is in `checked_at`.
async fn upgrade_under_load(cluster: &mut Cluster, checked_at: &[usize]) -> Result<()> {
    let mut load = Load::start(&cluster.fleet);
    load.await_progress().await?;
    // The leader goes last, so that an old leader drives the rollouts of upgraded agents.
    let leader = cluster.leader().await?;
    for (upgraded_count, host) in (1..).zip((0..HOSTS).filter(|host| *host != leader)) {
        replace_mid_rollout(cluster, host, leader, Release::Current).await?;
        if checked_at.contains(&upgraded_count) {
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

/// Options whose directives release 0.1.0 cannot read.
const NEW_OPTIONS: [&str; 2] = ["--progress-deadline 5m", "--max-failing 50%"];

async fn gate_new_options(cluster: &mut Cluster) -> Result<()> {
    let via = |host| Via { cli: Release::Current, host };
    let staged = |version: &str, option: &str| {
        format!("rollout {version} --steps 50%,100% --bake 500ms --watch {option}")
    };
    for last_upgraded in 0..HOSTS - 1 {
        cluster.restart(last_upgraded, Release::Current).await?;
        let live = cluster.release(via(0)).await?;
        let next = cluster.publish(via(0)).await?;
        // At an upgraded agent and at an old one.
        for (host, option) in [0, HOSTS - 1].into_iter().flat_map(|h| NEW_OPTIONS.map(|o| (h, o))) {
            let line = format!("{} --reason test", staged(&next, option));
            let output = cluster.cli(via(host))?.run(&line).await?;
            let message = &output.stderr;
            let names = |other| message.contains(cluster.name(other));
            let has_hint = match host {
                0 => (0..HOSTS).all(|other| names(other) == (other > last_upgraded)),
                _ => message.contains("update this node"),
            };
            ensure!(
                output.status.code() == Some(2) && has_hint,
                "{option} at host {host} must exit 2 and say which agents to upgrade; \
                 {cluster}: {output}"
            );
        }
        cluster.all_serve(&live).await?;
    }
    cluster.restart(HOSTS - 1, Release::Current).await?;
    cluster.release(via(0)).await?;
    for option in NEW_OPTIONS {
        let version = cluster.publish(via(0)).await?;
        cluster.change(via(0), &staged(&version, option)).await?;
        cluster.all_serve(&version).await?;
    }
    Ok(())
}

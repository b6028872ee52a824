//! `cairn rollback` reaches the intended version, and only a deliberate command rolls back twice.

use anyhow::{Context as _, Result, bail, ensure};
use cairn_harness::signal::{self, Signal};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, assert_contains, eventually, exit, find};

/// A cluster on which `count` major versions were released in order, and one more is published.
async fn cluster_with_releases(agents: usize, count: usize) -> Result<Cluster> {
    let cluster = Cluster::with_agents(agents).await?;
    cluster.publish(count + 1).await?;
    for major in 1..=count {
        cluster.release(PROD, &format!("{major}.0.0")).await?;
    }
    Ok(cluster)
}

/// Runs a command that must exit with `code` and leave 2.0.0 live at the same generation.
async fn assert_no_change(cluster: &Cluster, code: i32, command: &str) -> Result<()> {
    let before = cluster.record(PROD).await?;
    cluster.cli(0)?.exits(code, command).await?;
    let after = cluster.record(PROD).await?;
    ensure!(after == before, "`{command}` changed {before} to {after}");
    cluster.assert_live(PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_to_the_live_version_succeeds_and_changes_nothing() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(1, 2).await?;
    assert_no_change(&cluster, exit::OK, "rollback --to 2.0.0 --reason test").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_after_an_automatic_rollback_keeps_the_good_version() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(1, 2).await?;
    cluster.start_canary(0, "3.0.0").await?;
    cluster.signal_failure(0, PROD).await?;
    cluster.await_live(PROD, "2.0.0").await?;

    assert_no_change(&cluster, exit::CONFLICT, "rollback --reason test").await?;
    assert_no_change(&cluster, exit::OK, "rollback --to 2.0.0 --reason test").await?;

    // An explicit `--to` can still select the older version.
    cluster.cli(0)?.ok("rollback --to 1.0.0 --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_to_the_baseline_aborts_a_running_rollout() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(2, 2).await?;
    cluster.start_canary(1, "3.0.0").await?;

    // Agent 0 serves 2.0.0 already, which must not be mistaken for "nothing to do".
    cluster.cli(0)?.ok("rollback --to 2.0.0 --reason test").await?;
    cluster.assert_live(PROD, "2.0.0").await?;
    find(&cluster.record(PROD).await?["quarantined"], "version", "3.0.0").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_abandons_later_versions_and_freeze_allows_only_rollbacks() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(1, 4).await?;
    let cli = cluster.cli(0)?;
    cli.ok("rollback --from 4.0.0 --to 2.0.0 --reason crashes --actor ann").await?;
    assert_no_change(&cluster, exit::OK, "rollback --from 4.0.0 --reason test").await?;
    assert_no_change(&cluster, exit::CONFLICT, "rollback --from 1.0.0 --reason test").await?;
    cli.ok("rollback --from 3.0.0 --reason test").await?;
    find(&cluster.record(PROD).await?["quarantined"], "version", "3.0.0")?;

    cli.ok("rollout freeze --reason test").await?;
    assert_no_change(&cluster, exit::CONFLICT, "rollback --to 3.0.0 --override --reason test")
        .await?;
    cli.ok("rollback --from 2.0.0 --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await?;

    cli.ok("rollout unfreeze --reason test").await?;
    let refusal = cli.stderr(exit::USAGE, "rollback --to 4.0.0 --reason alarm").await?;
    assert_contains(&refusal, &["4.0.0 was rolled back by ann: crashes"])?;
    cluster.assert_live(PROD, "1.0.0").await?;
    let forward = cli.stderr(exit::OK, printed_command(&refusal)?).await?;
    assert_contains(&forward, &["warning", "forward"])?;
    cluster.assert_live(PROD, "4.0.0").await?;
    cli.ok("rollback --to 1.0.0 --break-glass --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

/// Returns the arguments of the command that ends a refusal.
fn printed_command(refusal: &str) -> Result<&str> {
    Ok(refusal.trim_end().rsplit_once(": cairn ").context(refusal.to_owned())?.1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_people_who_answer_one_alert_roll_back_once() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(1, 3).await?;
    let cli = cluster.cli(0)?;
    let [ann, bob] =
        ["ann", "bob"].map(|actor| format!("rollback --reason crashes --actor {actor}"));
    let (first, second) = tokio::try_join!(cli.run(&ann), cli.run(&bob))?;
    let (winner, loser, refusal) = match (first.code(), second.code()) {
        (Some(exit::OK), Some(exit::CONFLICT)) => (ann, bob, second.stderr),
        (Some(exit::CONFLICT), Some(exit::OK)) => (bob, ann, first.stderr),
        _ => bail!("{first}\n{second}"),
    };
    assert_contains(&refusal, &["already rolled back to 2.0.0 by", ": crashes"])?;

    // The rollback leaves the chain.
    for command in ["freeze", "unfreeze"].repeat(2) {
        cli.ok(&format!("rollout {command} --reason test")).await?;
    }
    assert_no_change(&cluster, exit::OK, &winner).await?;
    assert_no_change(&cluster, exit::CONFLICT, &loser).await?;
    assert_no_change(&cluster, exit::CONFLICT, &format!("{loser} --break-glass")).await?;

    cli.ok(printed_command(&refusal)?).await?;
    cluster.assert_live(PROD, "1.0.0").await?;
    cluster.release(PROD, "4.0.0").await?;
    cli.ok(&loser).await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_rollbacks_from_one_version_all_succeed_and_go_back_once() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(1, 4).await?;
    let cli = cluster.cli(0)?;
    for (from, target, generation) in [("4.0.0", "3.0.0", 5), ("3.0.0", "2.0.0", 6)] {
        let run = async |actor| {
            cli.ok(&format!("rollback --from {from} --reason test --actor {actor}")).await
        };
        tokio::try_join!(run("first"), run("second"), run("third"), run("fourth"))?;
        cluster.assert_live(PROD, target).await?;
        let record = cluster.record(PROD).await?;
        ensure!(record["generation"] == generation, "{record}");
    }
    Ok(())
}

/// Runs `command` while agent 1 is suspended, so that it cannot report success.
async fn interrupt(cluster: &Cluster, command: &str, target: &str) -> Result<()> {
    let (cli, host) = (cluster.cli(0)?, cluster.agents[1].process().context("no process")?);
    signal::send(host, Signal::STOP)?;
    let first = cli.exits(exit::TIMEOUT, &format!("{command} --timeout 4s")).await;
    signal::send(host, Signal::CONT)?;
    first?;
    cluster.await_live(PROD, target).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_waits_for_an_interrupted_rollback() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_releases(2, 1).await?;
    cluster.start_canary(1, "2.0.0").await?;
    for (command, retried_at) in [
        ("rollout abort --reason test", 0),
        ("rollback --reason test", 0),
        ("rollback --break-glass --reason test", 1),
    ] {
        if command.starts_with("rollback") {
            cluster.cli(0)?.ok("rollout 2.0.0 --from 1.0.0 --override --reason test").await?;
        }
        interrupt(&cluster, command, "1.0.0").await?;
        cluster.cli(retried_at)?.ok(command).await?;
        cluster.assert_live(PROD, "1.0.0").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn break_glass_warns_at_an_agent_that_has_not_synchronized() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await?;
    cluster.stop(1).await?;
    cluster.stop(0).await?;
    cluster.start(1).await?;
    let (cli, alone) = (cluster.cli(1)?, "has reached no other node");
    eventually(async || assert_contains(&cli.ok("status").await?, &[alone])).await?;
    let notes = cli.stderr(exit::OK, "rollback --break-glass --reason test").await?;
    assert_contains(&notes, &["warning: node-1", alone])?;

    cluster.start(0).await?;
    eventually(async || {
        let status = cluster.cli(1)?.json("status").await?;
        ensure!(status["startup"] == "complete", "{status}");
        Ok(())
    })
    .await
}

//! The effect of `--check-files` and `--on-activate` on rollouts, rollbacks and the status.

use anyhow::{Context, Result, ensure};
use cairn_harness::signal::{self, Signal};
use cairn_harness::slot;

use super::{CANARY, await_exit};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit, find};

/// Agent 1 has scripted commands, and the motd `one` is live.
async fn cluster(motds: &[&str], timeout: &str) -> Result<Cluster> {
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_scripted(1, timeout).await?;
    cluster.publish_motds(motds).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.assert_calls(1, "check one, reload one")?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_reload_fails_commands_and_canaries_but_reverts_nothing() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster(&["one", "two", "three"], "1m").await?;
    let cli = cluster.cli(0)?;
    cluster.set_script(1, "reload", "seq 1000; echo port in use >&2; exit 7")?;

    let error = cli.stderr(exit::ROLLED_BACK, "rollout 2.0.0 --reason test").await?;
    let reason = ["--on-activate failed (exit status: 7)", "1000; port in use (reload.failed)"];
    assert_contains(&error, &["node-1 failed to reload 2.0.0", reason[0], reason[1]])?;
    ensure!(cluster.motd(1)? == "two");
    for (agent, name) in [(0, "node-1"), (1, "this node")] {
        let status = cluster.cli(agent)?.exits(exit::FINDINGS, "status --check").await?;
        assert_contains(&status, &[&format!("{name} FAILED TO RELOAD"), reason[0], reason[1]])?;
    }
    eventually(async || {
        ensure!(cluster.metric(1, "cairn_version_rejected").await? == 1.0);
        Ok(())
    })
    .await?;

    cli.exits(exit::ROLLED_BACK, "rollback --reason test").await?;
    ensure!(cluster.motd(1)? == "one");

    cluster.set_script(
        1,
        "reload",
        r#"test "$CAIRN_CHANNEL $CAIRN_VERSION" = "hunt/prod 1.0.0""#,
    )?;
    let error = cli.stderr(exit::ROLLED_BACK, &format!("rollout 3.0.0 {CANARY} --watch")).await?;
    assert_contains(&error, &["3.0.0 was rolled back to 1.0.0", "reload.failed"])?;
    cli.ok("rollback --to 1.0.0 --reason test").await?;

    // A failed reload may have been retried at any time, also during a check.
    let calls = cluster.take_calls(1)?;
    let (checks, mut reloads): (Vec<_>, Vec<_>) =
        calls.split(", ").partition(|call| call.starts_with("check"));
    reloads.dedup();
    ensure!(checks == ["check two", "check three"], "{calls}");
    ensure!(reloads == ["reload two", "reload one", "reload three", "reload one"], "{calls}");
    cli.ok("status --check").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_reload_blocks_step_until_timeout_kills_process_group() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster(&["one", "two"], "2s").await?;
    let cli = cluster.cli(0)?;
    cluster.hang_next_reload(1)?;

    let mut rollout = cli.spawn(&format!("rollout 2.0.0 {CANARY} --watch"))?;
    let child = cluster.await_hang(1).await?;
    let error = rollout.wait().await?.try_exits(exit::ROLLED_BACK)?.stderr;
    assert_contains(&error, &["--on-activate timed out after 2s (reload.timeout)"])?;
    await_exit(child).await?;
    cluster.await_live(PROD, "1.0.0").await?;
    let staged = &cluster.status(0).await?["channels"][0]["staged"];
    ensure!(*staged == serde_json::json!(["1.0.0"]), "the second step began: {staged}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_bypasses_hung_reload_and_broken_check() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster(&["one", "two", "three"], "10m").await?;
    let cli = cluster.cli(0)?;
    cluster.hang_next_reload(1)?;
    let rollout = cli.spawn("rollout 2.0.0 --reason test")?;
    let child = cluster.await_hang(1).await?;

    cluster.set_script(1, "check", "false")?;
    cli.ok("rollback --reason test").await?;
    rollout.exits(exit::CONFLICT).await?;
    await_exit(child).await?;
    cluster.assert_calls(1, "check two, reload two, reload one")?;

    let error = cli.stderr(exit::ROLLED_BACK, "rollout 3.0.0 --reason test").await?;
    assert_contains(&error, &["node-1 rejected 3.0.0: --check-files failed", "stage.check"])?;
    ensure!(cluster.motd(1)? == "one");
    cluster.assert_serves(1, PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_to_unchecked_files_obeys_only_a_working_check() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_motds(&["one", "two", "three"]).await?;
    for version in ["1.0.0", "2.0.0", "3.0.0"] {
        cluster.release(PROD, version).await?;
    }
    cluster.add_scripted(1, "1m").await?;
    cluster.release(PROD, "3.0.0").await?;
    cluster.await_live(PROD, "3.0.0").await?;
    cluster.assert_calls(1, "check three, reload three")?;
    let cli = cluster.cli(0)?;

    cluster.set_script(1, "check", "grep -q three config/motd")?;
    cli.exits(exit::ROLLED_BACK, "rollback --to 2.0.0 --reason test").await?;
    cluster.assert_calls(1, "check two, check three")?;
    cluster.set_script(1, "check", "false")?;
    cli.ok("rollback --to 1.0.0 --reason test").await?;
    cluster.assert_calls(1, "check one, check three, reload one")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reloads_are_coalesced_and_skipped_for_unchanged_files() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster(&["one", "two", "three", "four", "four"], "10m").await?;
    let cli = cluster.cli(0)?;
    cluster.hang_next_reload(1)?;
    let mut rollouts = vec![cli.spawn("rollout 2.0.0 --reason test")?];
    let child = cluster.await_hang(1).await?;
    for version in ["3.0.0", "4.0.0"] {
        rollouts.push(cli.spawn(&format!("rollout {version} --reason test"))?);
        cluster.await_version(1, PROD, version).await?;
    }
    ensure!(cluster.motd(1)? == "two", "the files changed during a reload");
    let status = cluster.status(0).await?;
    let member = find(&status["members"], "name", "node-1")?;
    ensure!(member["channels"][0]["active"] == "1.0.0", "{member}");

    signal::send(child, Signal::TERM)?;
    cluster.release(PROD, "4.0.0").await?;
    cluster.assert_calls(1, "check two, reload two, check three, check four, reload four")?;
    cluster.release(PROD, "5.0.0").await?;
    cluster.assert_calls(1, "")?;

    // Of the five images, only the live one stays mapped.
    let agent = cluster.agents[1].process().context("node-1 is not running")?;
    eventually(async || {
        let maps = std::fs::read_to_string(format!("/proc/{agent}/maps"))?;
        let images: Vec<_> = maps.lines().filter(|line| line.contains(".img")).collect();
        ensure!(images.len() == 1, "{images:#?}");
        Ok(())
    })
    .await
}

//! Real processes report how they end, and rollouts count that.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use cairn_harness::{Cli, slot};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::health::await_games;
use super::{await_progress, cluster_with_baseline, publish};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit, find, items};

async fn cluster_with_game() -> Result<Cluster> {
    let cluster = cluster_with_baseline(&[&[]]).await?;
    std::fs::write(cluster.path("ending.c"), include_str!("ending.c"))?;
    Cli::new("cc")
        .dir(cluster.path(""))
        .ok("-Wall -Wextra -Werror ending.c -o ending -ldl")
        .await?;
    Ok(cluster)
}

/// Runs `ending.c` on node-1 to its end.
async fn play(cluster: &Cluster, program: &str, how: &str, status: i32) -> Result<()> {
    let mut game = Command::new(cluster.path("ending"));
    game.arg(cairn_harness::artifacts::c_library("so")?).arg(cluster.path("node-1"));
    game.args([PROD, how, &status.to_string()]).env("CAIRN_PROGRAM", program);
    await_games(cluster, 0).await?;
    let mut game = game.stdin(Stdio::piped()).kill_on_drop(true).spawn()?;
    if how == "unload" {
        await_games(cluster, 1).await?;
        game.stdin.as_mut().context("no input")?.write_all(b"\n").await?;
        await_games(cluster, 0).await?;
    }
    let ended = game.wait().await?;
    ensure!(ended.code() == Some(status), "{how}: {ended}");
    Ok(())
}

async fn await_counts(
    cluster: &Cluster,
    agent: usize,
    program: &str,
    expected: [u32; 2],
) -> Result<()> {
    eventually(async || {
        let all = &cluster.status(agent).await?["runs"];
        let runs = items(all).iter().find(|runs| runs["program"] == program);
        let counts = runs.map(|runs| json!([runs["clean"], runs["crashed"]]));
        ensure!(counts == Some(json!(expected)), "{program}: {all}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_exit_status_decides_and_the_counts_outlast_restarts() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_game().await?;
    let (clean, crashed) = ([1, 0], [0, 1]);
    let cases = [
        ("unload", 1, crashed),
        ("exit", 0, clean),
        ("exit", 1, crashed),
        ("close", 1, clean),
        ("fork", 0, clean),
        ("fork", 1, crashed),
    ];
    for (how, status, _) in cases {
        play(&cluster, &format!("{how}-{status}"), how, status).await?;
    }
    for status in [130, 143, 143] {
        play(&cluster, "stopped", "exit", status).await?;
    }
    await_counts(&cluster, 1, "stopped", [0, 3]).await?;
    cluster.stop(0).await?;
    cluster.stop(1).await?;
    cluster.start_all().await?;
    for (how, status, expected) in cases {
        await_counts(&cluster, 0, &format!("{how}-{status}"), expected).await?;
    }
    let all = &cluster.status(0).await?["runs"];
    for (program, unclosed) in [("exit-0", 1), ("close-1", 0)] {
        ensure!(find(all, "program", program)?["unclosed"] == unclosed, "{all}");
    }
    assert_contains(&cluster.cli(0)?.run("doctor").await?.stdout, &["most runs of stopped end"])?;
    let labels = r#"version="1.0.0",program="stopped",result="crashed""#;
    let metric = format!(r#"cairn_game_runs{{channel="{PROD}",{labels}}}"#);
    ensure!(cluster.metric(0, &metric).await? == 3.0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_between_clean_runs_fail_a_canary_and_are_a_finding_without_one() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_game().await?;
    let cli = cluster.cli(0)?;
    for _ in 0..20 {
        play(&cluster, "match", "exit", 0).await?;
    }
    await_counts(&cluster, 1, "match", [20, 0]).await?;
    let crash_every_other = async || {
        play(&cluster, "match", "exit", 1).await?;
        play(&cluster, "match", "exit", 0).await
    };
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.start_canary(1, "2.0.0").await?;
    crash_every_other().await?;
    await_progress(&cluster, &["match: canaries 1 of 2 crashed, baseline 0 of 20"]).await?;
    eventually(async || {
        // A crash after the rollback would count against the baseline.
        if cluster.assert_serves(1, PROD, "2.0.0").await.is_ok() {
            crash_every_other().await?;
        }
        cluster.assert_serves(1, PROD, "1.0.0").await
    })
    .await?;
    cluster.await_live(PROD, "1.0.0").await?;
    assert_contains(&cli.ok("history").await?, &["baseline 0 of 20 (gate.crashed)"])?;

    publish(&cluster, "3.0.0", &[]).await?;
    cluster.release(PROD, "3.0.0").await?;
    eventually(async || {
        crash_every_other().await?;
        let check = cluster.cli(1)?.run("status --check").await?.try_exits(exit::FINDINGS)?;
        assert_contains(&(check.stdout + &check.stderr), &["runs of match have crashed"])
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_match_that_crashes_holds_a_step_without_any_baseline() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_game().await?;
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.start_canary(1, "2.0.0").await?;
    play(&cluster, "match:arena", "exit", 143).await?;
    await_progress(&cluster, &["waiting until match:arena ends cleanly or evaluates rules"])
        .await?;
    play(&cluster, "match:arena", "play", 0).await?;
    eventually(async || {
        let status = cluster.cli(0)?.ok("rollout status").await?;
        assert_contains(&status, &["canaries 1 of 2 crashed"])?;
        ensure!(!status.contains("waiting until match:arena"), "{status}");
        Ok(())
    })
    .await
}

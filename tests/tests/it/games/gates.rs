//! Pre-release checks, and the gates based on game reports.

use anyhow::{Result, ensure};
use cairn_harness::{Output, http, slot};
use serde_json::json;

use super::{ADD_FIELD, Game, await_progress, await_users, cluster_with_baseline, publish};
use crate::control::fixture::{PROD, assert_contains, exit};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn breaking_change_to_used_trigger_is_refused_or_fails_canary() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    let (cli, mut game) = (cluster.cli(0)?, Game::connect(&cluster, 1)?);
    ensure!(game.play(0..20) == 0);
    await_users(&cluster, 1).await?;

    publish(&cluster, "2.0.0", &[ADD_FIELD]).await?;
    let generation = cluster.generation(PROD).await?;
    let refusal = cli.stderr(exit::FINDINGS, "rollout 2.0.0 --reason test").await?;
    assert_contains(&refusal, &["luck", "node-1", "--allow-breaking"])?;
    ensure!(cluster.generation(PROD).await? == generation);

    cli.ok("rollout 2.0.0 --allow-breaking --steps label=node-1,100% --bake 10m --reason test")
        .await?;
    game.await_version("2.0.0").await?;
    cluster.assert_serves(0, PROD, "1.0.0").await?;
    ensure!(game.play(0..20) == 20);
    let Output { stdout: out, stderr: err, .. } =
        cli.run("rollout status --watch").await?.try_exits(exit::ROLLED_BACK)?;
    assert_contains(&(out + &err), &["node-1", "luck"])?;
    cluster.await_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_canary_is_not_completed_by_an_unstaged_release() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[], &[]]).await?;
    let (cli, mut game) = (cluster.cli(0)?, Game::connect(&cluster, 2)?);
    game.play(0..20);
    await_users(&cluster, 1).await?;
    publish(&cluster, "2.0.0", &[ADD_FIELD]).await?;
    let staged = "rollout 2.0.0 --steps label=node-1,100% --bake 10m --reason test";
    cli.ok(&format!("{staged} --allow-breaking")).await?;
    cli.ok(staged).await?;

    let error = cli.stderr(exit::TIMEOUT, "rollout 2.0.0 --timeout 3s --reason test").await?;
    assert_contains(&error, &["still running", "rollout promote --all"])?;
    cluster.assert_serves(2, PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unused_breaking_change_warns_and_rollback_is_never_refused() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    let (cli, mut game) = (cluster.cli(0)?, Game::connect(&cluster, 1)?);
    game.play(0..20);
    await_users(&cluster, 1).await?;
    let edits = [("afk = bool", "afk = bool, away = bool"), ("weight = 2 ", "weight = 2000 ")];
    publish(&cluster, "2.0.0", &edits).await?;
    let notes = cli.stderr(exit::OK, "rollout 2.0.0 --reason test").await?;
    assert_contains(
        &notes,
        &["Plan: ", "crown drop rate rises 47.66x", "warning: breaking change", "away"],
    )?;

    publish(&cluster, "3.0.0", &[ADD_FIELD]).await?;
    cli.ok("rollout 3.0.0 --allow-breaking --reason test").await?;
    await_users(&cluster, 0).await?;
    cluster.cli(1)?.ok(r#"eval --trigger open --context {"level":1,"luck":1}"#).await?;
    await_users(&cluster, 1).await?;
    game.0.idle();
    cli.ok("rollback --reason test").await?;
    cluster.assert_live(PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_step_waits_for_its_own_traffic() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    let (mut other, mut canary) = (Game::connect(&cluster, 0)?, Game::connect(&cluster, 1)?);
    publish(&cluster, "2.0.0", &[]).await?;
    let rollout =
        "rollout 2.0.0 --steps label=node-1,100% --bake 1s --min-evaluations 30 --reason test";
    cluster.cli(0)?.ok(rollout).await?;
    canary.await_version("2.0.0").await?;
    // These games have no main loop, which would look like a hang.
    canary.0.idle();
    other.play(0..100);
    canary.play(0..29);
    await_progress(&cluster, &["29 of 30 evaluations"]).await?;
    cluster.assert_serves(0, PROD, "1.0.0").await?;

    canary.play(0..1);
    other.await_version("2.0.0").await?;
    other.0.idle();
    await_progress(&cluster, &[" 0 of 30 evaluations"]).await?;
    other.play(0..15);
    canary.play(0..15);
    cluster.await_live(PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alarm_is_cleared_only_by_its_game_and_survives_agent_restart() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[&[], &[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    publish(&cluster, "3.0.0", &[]).await?;

    // Stop the leader, so that the agent restarts before anything acts on the alarm.
    cluster.start_canary(1, "2.0.0").await?;
    cluster.stop(0).await?;
    let [mut failing, mut healthy] = [Game::connect(&cluster, 1)?, Game::connect(&cluster, 1)?];
    failing.0.signal(false, "chests are empty");
    cluster.stop(1).await?;
    cluster.start(1).await?;
    healthy.0.signal(true, "");
    cluster.start(0).await?;
    cluster.await_live(PROD, "1.0.0").await?;
    assert_contains(&cluster.cli(0)?.ok("history").await?, &["chests are empty"])?;

    let signal = async |game: &str, ok: bool| {
        let body = json!({"game": game, "ok": ok, "reason": format!("{game} is slow")}).to_string();
        http::send(cluster.api(1)?, "POST", "/v1/signals", &[], body).await?.ok().map(drop)
    };
    cluster.start_canary(1, "3.0.0").await?;
    signal("arena", false).await?;
    signal("lobby", true).await?;
    cluster.await_live(PROD, "1.0.0").await?;
    assert_contains(&cluster.cli(0)?.ok("history").await?, &["arena is slow"])
}

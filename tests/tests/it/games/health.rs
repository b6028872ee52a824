//! The gates on games that crash, hang and exit.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::{Game, await_evaluations, await_progress, cluster_with_baseline, publish};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit};

const STAGED: &str = "rollout 2.0.0 --steps label=node-1,100% --reason test";

pub(super) async fn await_games(cluster: &Cluster, count: u32) -> Result<()> {
    eventually(async || {
        let connected = cluster.metric(1, "cairn_games{").await?;
        ensure!(connected == f64::from(count), "node-1 has {connected} games");
        Ok(())
    })
    .await
}

/// Starts the only game of node-1, and waits until the agent knows of it.
async fn start_game(cluster: &Cluster) -> Result<Game> {
    let mut game = Game::connect(cluster, 1)?;
    game.0.tick()?;
    await_games(cluster, 1).await?;
    Ok(game)
}

/// Crashes and restarts the game of node-1 until `check` succeeds.
pub(super) async fn crash_until(
    cluster: &Cluster,
    check: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    eventually(async || {
        start_game(cluster).await?.0.abort();
        await_games(cluster, 0).await?;
        check().await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_loop_rolls_back_a_frozen_channel_which_stays_frozen() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    for (version, level) in [("2.0.0", ">= 11"), ("3.0.0", ">= 12"), ("4.0.0", ">= 13")] {
        publish(&cluster, version, &[(">= 10", level)]).await?;
    }
    cluster.release(PROD, "2.0.0").await?;
    cluster.start_canary(1, "3.0.0").await?;
    let cli = cluster.cli(0)?;
    cli.ok("rollout freeze --reason test").await?;
    crash_until(&cluster, async || cluster.assert_serves(1, PROD, "2.0.0").await).await?;
    cluster.await_live(PROD, "2.0.0").await?;
    assert_contains(&cli.ok("history").await?, &["node-1", "gate.crashed"])?;

    cli.exits(exit::CONFLICT, "rollback --reason test").await?;
    let release = "rollout 4.0.0 --reason test";
    assert_contains(&cli.stderr(exit::CONFLICT, release).await?, &["is frozen"])?;
    cli.ok("rollout unfreeze --reason test").await?;
    cli.ok(release).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_game_gates_a_crash_loop_is_only_a_finding() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    let cli = cluster.cli(0)?;
    cli.ok(&format!("{STAGED} --bake 10m --no-game-gates")).await?;
    let is_found = async || {
        let check = cli.run("status --check").await?.try_exits(exit::FINDINGS)?;
        assert_contains(&(check.stdout + &check.stderr), &["node-1", "crash loop"])
    };
    crash_until(&cluster, &is_found).await?;
    await_progress(&cluster, &["game gates are off"]).await?;
    cli.ok("rollout promote --all --reason test").await?;
    cluster.await_live(PROD, "2.0.0").await?;
    is_found().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_game_blocks_step_until_marked_idle() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    let (cli, mut game) = (cluster.cli(0)?, start_game(&cluster).await?);
    cli.ok(&format!("{STAGED} --bake 2s")).await?;
    await_progress(&cluster, &["node-1", "stopped making progress"]).await?;
    cluster.assert_serves(0, PROD, "1.0.0").await?;
    assert_contains(&cli.exits(exit::FINDINGS, "status --check").await?, &["! node-1 on"])?;

    game.0.idle();
    cluster.await_live(PROD, "2.0.0").await?;
    eventually(async || cli.ok("status --check").await.map(drop)).await?;
    assert_contains(&cli.ok("history").await?, &["no game was observed"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_step_is_rolled_back_and_only_repeated_losses_quarantine() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    let cli = cluster.cli(0)?;
    let unattended = format!("{STAGED} --bake 1s --progress-deadline 2s --on-stall rollback");
    let error =
        cli.stderr(exit::ROLLED_BACK, &format!("{unattended} --min-evaluations 9 --watch")).await?;
    assert_contains(&error, &["was rolled back", "0 of 9 evaluations", "not quarantined"])?;
    cli.exits(exit::ROLLED_BACK, "rollout status --watch").await?;
    cli.exits(exit::CONFLICT, "rollback --reason test").await?;
    cluster.await_live(PROD, "1.0.0").await?;

    for result in [r#""result":"inconclusive""#, r#""result":"harmful""#] {
        let game = start_game(&cluster).await?;
        cli.ok(&format!("{unattended} --manual")).await?;
        game.0.abort();
        await_progress(&cluster, &["node-1", "is down"]).await?;
        cli.ok("rollout resume --reason test").await?;
        let error = cli.exits(exit::ROLLED_BACK, "rollout status --watch -o json").await?;
        assert_contains(&error, &["node-1", "is down", result])?;
        cluster.await_live(PROD, "1.0.0").await?;
    }
    assert_contains(&cli.stderr(exit::USAGE, &unattended).await?, &["--override"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_that_the_agent_fires_is_no_use_by_a_game() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[]).await?;
    let timer = "timer \"beat\" {\n every = \"1s\"\n}\nrule \"tick\" {\n on = timer.beat\n broadcast \"tick\" {}\n}\nrule \"loot\"";
    publish(&cluster, "2.0.0", &[("rule \"loot\"", timer)]).await?;
    cluster.release(PROD, "2.0.0").await?;
    eventually(async || {
        ensure!(cluster.metric(0, "cairn_evaluations_total").await? > 0.0);
        Ok(())
    })
    .await?;
    let usage = &cluster.status(0).await?["usage"];
    ensure!(*usage == serde_json::json!([]), "{usage}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clean_exits_pass_and_evaluations_accumulate() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.cli(0)?.ok(&format!("{STAGED} --bake 1s --min-evaluations 40")).await?;
    let play = async |cluster: &Cluster, total: u32| {
        let mut game = start_game(cluster).await?;
        game.await_version("2.0.0").await?;
        ensure!(game.play(0..10) == 0);
        game.0.close();
        await_evaluations(cluster, 1, total).await?;
        await_games(cluster, 0).await
    };
    for total in [10, 20, 30] {
        play(&cluster, total).await?;
    }
    await_progress(&cluster, &["30 of 40 evaluations"]).await?;

    cluster.stop(1).await?;
    cluster.start(1).await?;
    cluster.await_version(1, PROD, "2.0.0").await?;
    play(&cluster, 10).await?;
    cluster.await_version(0, PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pinned_match_holds_a_canary_obeys_kills_and_is_named_by_rollback() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[("rule \"loot\"", "rule \"spoils\"")]).await?;
    let (cli, mut lobby) = (cluster.cli(0)?, start_game(&cluster).await?);
    let mut old_match = Game(lobby.0.pinned()?);
    ensure!(old_match.play(0..10) == 0);
    await_evaluations(&cluster, 1, 10).await?;
    cli.ok(&format!("{STAGED} --bake 1s")).await?;
    lobby.await_version("2.0.0").await?;
    // From here on, only the pin can hold the step.
    lobby.0.idle();
    await_progress(&cluster, &["node-1", "pinned"]).await?;

    cluster.cli(1)?.ok("kill loot --unchecked --reason test").await?;
    let old_match = std::cell::RefCell::new(old_match.0);
    eventually(async || {
        let mut pin = old_match.borrow_mut();
        pin.tick()?;
        pin.idle();
        ensure!(pin.pin().version == "1.0.0" && pin.pin().kills().contains("loot"));
        Ok(())
    })
    .await?;
    cluster.assert_serves(0, PROD, "1.0.0").await?;
    eventually(async || cli.ok("status --check").await.map(drop)).await?;

    let _new_match = lobby.0.pinned()?;
    cluster.await_live(PROD, "2.0.0").await?;
    let notes = cli.stderr(exit::OK, "rollback --reason test").await?;
    assert_contains(&notes, &["node-1 has games pinned to 2.0.0"])
}

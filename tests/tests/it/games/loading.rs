//! Games that cannot load a version or a kill switch.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, symlink};

use anyhow::{Result, ensure};
use cairn_harness::slot;
use cairn_sdk::kills::kills_path;
use cairn_sdk::report::{Loaded, Report, socket_path};
use cairn_sdk::{Kills, Scope};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;

use super::{Game, await_finding, await_games, cluster_with_baseline, program, publish};
use crate::control::fixture::{PROD, assert_contains, eventually, exit};

const CODE: &str = "game_cannot_load";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_and_findings_name_a_game_until_it_recovers() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    // The game sees the agent's files through links, where the agent cannot repair a fault.
    let (cli, state, view) = (cluster.cli(0)?, cluster.path("node-1"), cluster.path("view"));
    fs::DirBuilder::new().mode(0o700).recursive(true).create(view.join("live"))?;
    symlink(state.join("images"), view.join("images"))?;
    eventually(async || Game::open(&state).map(|game| game.0.close())).await?;
    for entry in fs::read_dir(state.join("live"))? {
        let entry = entry?;
        symlink(entry.path(), view.join("live").join(entry.file_name()))?;
    }
    let (mut game, kills, program) = (Game::open(&view)?, kills_path(&view, PROD), program()?);
    let named = ["node-1", &program, "not a regular file"];

    fs::create_dir(&kills)?;
    let rollout = "rollout 2.0.0 --reason test";
    cli.exits(exit::TIMEOUT, &format!("{rollout} --timeout 4s")).await?;
    await_finding(&cluster, CODE, &named).await?;
    assert_contains(&cli.stderr(exit::TIMEOUT, &format!("{rollout} --timeout 2s")).await?, &named)?;
    assert_contains(&cli.stderr(exit::OK, &format!("{rollout} --allow-breaking")).await?, &named)?;
    assert_contains(&cli.run("status --check --strict").await?.try_exits(3)?.text(), &named)?;
    cli.stderr(5, "kill loot --reason test --timeout 4s").await?;
    for agent in [0, 1] {
        eventually(async || assert_contains(&cluster.cli(agent)?.ok("kill").await?, &named))
            .await?;
    }
    ensure!(Game::open(&state)?.0.pin().kills().contains("loot"));
    // The game still has the version that this returns to.
    assert_contains(&cli.stderr(0, "rollback --reason test").await?, &named)?;

    // A game that lacks only the version gets kill switches.
    fs::remove_file(view.join("images"))?;
    fs::remove_dir(&kills)?;
    symlink(kills_path(&state, PROD), &kills)?;
    game.await_state("1.0.0", &["loot"]).await?;
    cli.ok("unkill loot --reason test").await?;
    await_finding(&cluster, CODE, &[".img"]).await?;

    symlink(state.join("images"), view.join("images"))?;
    await_finding(&cluster, CODE, &[]).await?;
    game.await_state("1.0.0", &[]).await?;

    // A rollback waits for a game that cannot leave the bad version, even if it is idle.
    publish(&cluster, "3.0.0", &[]).await?;
    cluster.release(PROD, "3.0.0").await?;
    game.await_state("3.0.0", &[]).await?;
    game.0.idle();
    fs::remove_file(view.join("images"))?;
    let mut rollback = cli.spawn("rollback --from 3.0.0 --reason test --timeout 60s")?;
    let line = rollback.until_stderr("waiting for the games on node-1").await?;
    assert_contains(&line, &["cannot load", &program])?;
    symlink(state.join("images"), view.join("images"))?;
    rollback.exits(exit::OK).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_games_and_older_sdks_do_not_block_a_kill() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[]).await?;
    let loaded = Loaded {
        version: Default::default(),
        kills: Kills::default().digest(),
        scope: Scope::default(),
        fault: None,
    };
    for (counts, command) in [(loaded.counts().collect(), "kill"), (Vec::new(), "unkill")] {
        let (mut report, mut frame) = (Report::default(), Vec::new());
        (report.game.channel, report.batch.counts) = (PROD.to_owned(), counts);
        report.write(&mut frame);
        await_games(&cluster, 0, false).await?;
        let mut game = UnixStream::connect(socket_path(&cluster.path("node-0"))).await?;
        game.write_all(&frame).await?;
        await_games(&cluster, 0, true).await?;
        cluster.cli(0)?.ok(&format!("{command} loot --reason test")).await?;
        await_finding(&cluster, CODE, &[]).await?;
    }
    Ok(())
}

//! The repair of the directories that games read.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cairn_harness::http::{self, Endpoint};
use cairn_harness::{Cli, slot};
use cairn_sdk::kills::kills_path;
use tempfile::TempDir;

use super::{Game, await_finding, await_games, cluster_with_baseline, publish};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually};

/// Starts a fleet with a killed rule. Returns the games directory of `node-1`, which holds the API's socket too.
async fn start() -> Result<(TempDir, PathBuf, Cluster)> {
    let home = tempfile::tempdir()?;
    let games = home.path().join("games");
    fs::create_dir(&games)?;
    let dir = games.display();
    let settings = [format!("CAIRN_GAMES={dir}"), format!("CAIRN_SOCKET={dir}/socket")];
    let cluster = cluster_with_baseline(&[&[&settings[0], &settings[1]]]).await?;
    eventually(async || Game::open(&games).map(|game| game.0.close())).await?;
    cluster.cli(1)?.ok("kill loot --reason test").await?;
    Ok((home, games, cluster))
}

/// Returns the mode of `path` and of everything below it.
fn modes(path: &Path) -> Result<BTreeMap<PathBuf, u32>> {
    let mut all = BTreeMap::from([(path.to_owned(), path.metadata()?.mode())]);
    for entry in fs::read_dir(path).into_iter().flatten() {
        all.extend(modes(&entry?.path())?);
    }
    Ok(all)
}

/// Removes a directory in one step, so that no repair interferes.
fn remove(dir: &Path) -> Result<()> {
    let moved = dir.with_extension("removed");
    fs::rename(dir, &moved)?;
    Ok(fs::remove_dir_all(moved)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_agent_restores_files_modes_and_sockets() -> Result<()> {
    let _slot = slot::take();
    let (_home, games, cluster) = start().await?;
    let (state, mut running) = (cluster.path("node-1"), Game::open(&games)?);
    let listing = || anyhow::Ok([modes(&games)?, modes(&state.join("live"))?]);
    let intact = listing()?;
    let is_restored = async || {
        let found = listing()?;
        ensure!(found == intact, "{found:?} instead of {intact:?}");
        Ok(())
    };
    Cli::new("chmod").args("-R g+w").arg(&games).ok("").await?;
    eventually(&is_restored).await?;

    // These games start without the kill switch, unless the repair comes first.
    let mut late = Vec::new();
    for dir in [&games, &state] {
        fs::remove_file(kills_path(dir, PROD))?;
        late.push(eventually(async || Game::open(dir)).await?);
    }
    for mut game in late {
        game.await_state("1.0.0", &["loot"]).await?;
        game.0.close();
    }

    remove(&state.join("images"))?;
    remove(&games)?;
    remove(&state.join("live"))?;
    eventually(&is_restored).await?;
    running.0.update();
    ensure!(running.0.pin().kills().contains("loot"));
    running.0.close();
    await_games(&cluster, 1, false).await?;
    let game = Game::open(&games)?;
    ensure!(game.0.pin().kills().contains("loot"));
    await_games(&cluster, 1, true).await?;
    let socket = Endpoint::Unix(games.join("socket"));
    ensure!(http::send(socket, "GET", "/livez", &[], "").await?.status == 200);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_reach_games_after_damage_and_a_failed_repair_is_reported() -> Result<()> {
    let _slot = slot::take();
    let (_home, games, cluster) = start().await?;
    let (cli, mut game) = (cluster.cli(1)?, Game::open(&games)?);
    publish(&cluster, "2.0.0", &[]).await?;
    remove(&games)?;
    cluster.release(PROD, "2.0.0").await?;
    game.await_state("2.0.0", &["loot"]).await?;
    remove(&games.join("images"))?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    game.await_state("1.0.0", &["loot"]).await?;
    Cli::new("chmod").args("-R g+w").arg(&games).ok("").await?;
    cli.ok("unkill loot --reason test").await?;
    ensure!(Game::open(&games)?.0.pin().kills().is_empty());
    game.await_state("1.0.0", &[]).await?;

    // The agent may restore the directory between the two steps.
    eventually(async || remove(&games).and_then(|()| Ok(fs::write(&games, "in the way")?))).await?;
    await_finding(
        &cluster,
        "member_lagging",
        &["node-1", "not written for games", "cannot create"],
    )
    .await?;
    let ready = async || http::send(cluster.api(1)?, "GET", "/readyz?verbose", &[], "").await;
    let response = ready().await?;
    ensure!(response.status == 503);
    assert_contains(&response.text(), &["games hunt/prod"])?;
    fs::remove_file(&games)?;
    await_finding(&cluster, "member_lagging", &[]).await?;
    ensure!(ready().await?.status == 200);
    Ok(())
}

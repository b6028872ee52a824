//! Restarts on the game's terms: retries, busy servers, the stop command and background servers.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use cairn_harness::slot;

use super::{CANARY, await_channel, files_containing};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit};

/// Agent 1 has the instance `lobby` with these settings. The motd `one` is live, and `two` is published.
async fn cluster(settings: &str) -> Result<Cluster> {
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_instances(&[("lobby", settings)]).await?;
    cluster.publish_motds(&["one", "two"]).await?;
    cluster.release(PROD, "1.0.0").await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_reload_is_retried() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster("reload = 'test ! -e broken && cp motd loaded'").await?;
    fs::write(cluster.path("lobby/broken"), "")?;
    cluster.cli(0)?.exits(exit::ROLLED_BACK, "rollout 2.0.0 --reason test").await?;
    fs::remove_file(cluster.path("lobby/broken"))?;
    eventually(async || cluster.assert_file("lobby/loaded", "two")).await?;
    eventually(async || cluster.cli(0)?.ok("status --check").await.map(drop)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_server_holds_the_canary_and_is_named_by_rollback() -> Result<()> {
    let _slot = slot::take();
    let settings = "busy_exit_code = 75\n\
        reload = 'if test -e players; then echo busy >> refusals; exit 75; fi; cp motd loaded'";
    let cluster = cluster(settings).await?;
    let (cli, players) = (cluster.cli(0)?, cluster.path("lobby/players"));
    fs::write(&players, "")?;
    let rollout = cli.spawn(&format!("rollout 2.0.0 {CANARY} --watch"))?;
    await_channel(&cluster, "/rejected/code", "host.reload_pending").await?;
    eventually(async || {
        assert_contains(&cli.ok("rollout status").await?, &["no evidence from node-1"])
    })
    .await?;
    let refusals = cluster.path("lobby/refusals");
    eventually(async || assert_contains(&fs::read_to_string(&refusals)?, &["busy\nbusy"])).await?;
    cluster.assert_serves(0, PROD, "1.0.0").await?;
    fs::remove_file(&players)?;
    rollout.exits(0).await?;
    cluster.assert_file("lobby/loaded", "two")?;

    fs::write(&players, "")?;
    let _rollback = cli.spawn("rollback --reason test")?;
    eventually(async || assert_contains(&cli.ok("status --check").await?, &["node-1 is pending"]))
        .await?;
    let error = cli.stderr(exit::TIMEOUT, "rollback --to 1.0.0 --reason test --timeout 4s").await?;
    assert_contains(&error, &["node-1 (pending: lobby: reload is postponed"])?;
    cluster.assert_file("lobby/loaded", "two")?;
    fs::remove_file(&players)?;
    eventually(async || cluster.assert_file("lobby/loaded", "one")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hook_learns_that_a_rollback_only_undoes_a_postponed_version() -> Result<()> {
    let _slot = slot::take();
    let settings = "busy_exit_code = 75\nstop = 'true'\n\
        reload = 'grep -q one motd || exit 75; printf $CAIRN_ROLLBACK$CAIRN_SAME_AS_LOADED > flags'";
    let cluster = cluster(settings).await?;
    cluster.assert_file("lobby/flags", "00")?;
    let _rollout = cluster.cli(0)?.spawn("rollout 2.0.0 --reason test")?;
    await_channel(&cluster, "/rejected/code", "host.reload_pending").await?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    cluster.assert_file("lobby/flags", "11")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_recipe_for_busy_servers_waits_for_players_but_not_for_a_dead_server() -> Result<()> {
    let _slot = slot::take();
    let page = include_str!("../../../../docs/files-on-servers-reference.md");
    let recipe = page.split("```").find(|block| block.starts_with("toml\nbusy_exit_code"));
    let settings = recipe.context("no recipe")?["toml".len()..]
        .replace("on_activate", "reload")
        .replace("/usr/local/bin/arena-has-players", "grep -q [1-9] players")
        .replace("systemctl restart arena", "cp motd loaded");
    let cluster = cluster(&settings).await?;
    let (cli, players) = (cluster.cli(0)?, cluster.path("lobby/players"));
    cluster.release(PROD, "2.0.0").await?;
    cli.ok("rollback --reason test").await?;
    fs::write(&players, "3")?;
    fs::write(cluster.path("lobby/motd"), "edited")?;
    assert_contains(&cluster.cli(1)?.exits(exit::TIMEOUT, "repair").await?, &["postponed"])?;
    let rollout = cli.spawn("rollout 2.0.0 --reason test --override --timeout 2m")?;
    eventually(async || cluster.assert_file("lobby/motd", "two")).await?;
    await_channel(&cluster, "/rejected/code", "host.reload_pending").await?;
    cluster.assert_file("lobby/loaded", "one")?;
    // A dead server does not answer.
    fs::remove_file(&players)?;
    rollout.exits(0).await?;
    cluster.assert_file("lobby/loaded", "two")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_installed_again_after_the_server_rewrites_them_on_exit() -> Result<()> {
    let _slot = slot::take();
    let settings = "rewritten = ['motd']\nreload = 'cp motd loaded'\n\
        stop = 'test ! -e loaded || echo \"rewritten $(cat loaded)\" > motd'";
    let cluster = cluster(settings).await?;
    cluster.release(PROD, "2.0.0").await?;
    cluster.assert_file("lobby/loaded", "two")?;
    ensure!(files_containing(&cluster.path("lobby/.cairn/backups"), "rewritten one")?.len() == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn background_server_can_log_after_an_agent_restart() -> Result<()> {
    let _slot = slot::take();
    // The server also exits when the test's directory is deleted.
    let settings = "reload = '''echo start >> ../host-1.calls
        (while test -e motd && test ! -e player; do sleep 0.1; done
         echo joined && echo joined >&2 && touch survived) &'''";
    let mut cluster = cluster(settings).await?;
    cluster.restart_host().await?;
    fs::write(cluster.path("lobby/player"), "")?;
    eventually(async || cluster.assert_file("lobby/survived", "")).await?;
    cluster.assert_calls(1, "start")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_of_an_earlier_version_is_no_rollback() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster("reload = 'echo -n $CAIRN_ROLLBACK >> kinds'").await?;
    let cli = cluster.cli(0)?;
    for command in
        ["rollout 2.0.0", "rollout 1.0.0 --from 2.0.0", "rollback", "rollout 1.0.0 --override"]
    {
        cli.ok(&format!("{command} --reason test")).await?;
    }
    cluster.assert_file("lobby/kinds", "00010")
}

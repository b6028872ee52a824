//! Games that get no changes, because their agent has stopped or does not serve them.

use anyhow::{Result, ensure};
use cairn_harness::{Port, slot};
use cairn_sdk::{Reader, Scope, Version};
use serde_json::json;

use super::{Game, await_finding, await_games, cluster_with_baseline, publish, request};
use crate::control::fixture::{
    Cli, Cluster, Node, PROD, Role, assert_contains, eventually, exit, find, items,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_and_kill_wait_for_a_stopped_agent_whose_host_is_up_and_runs_games() -> Result<()>
{
    const STRANDED: usize = 1;
    // Its proxy does not refuse connections.
    const SILENT: usize = 2;
    const RETIRED: usize = 3;
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[]).await?;
    let ports = [Some(Port::reserve()?), None, Some(Port::reserve()?)];
    for port in &ports {
        let mut node = Node::new(Role::SeedsOnly, &[PROD]);
        if let Some(port) = port {
            node = node.on_host(Cli::new("env"), port.address());
        }
        let agent = cluster.prepare(node).await?;
        cluster.start(agent).await?;
    }
    publish(&cluster, "2.0.0", &[(">= 10", ">= 11")]).await?;
    publish(&cluster, "3.0.0", &[(">= 10", ">= 12")]).await?;
    cluster.release(PROD, "2.0.0").await?;
    let mut games = Vec::new();
    for agent in [STRANDED, SILENT, RETIRED] {
        let mut game = Game::connect(&cluster, agent)?;
        game.0.idle();
        games.push(game);
        await_games(&cluster, agent, true).await?;
    }
    games.remove(2).0.close();
    await_games(&cluster, RETIRED, false).await?;
    for agent in [STRANDED, SILENT, RETIRED] {
        cluster.stop(agent).await?;
    }

    // The games keep a good version through a release and its rollback.
    let cli = cluster.cli(0)?;
    cli.ok("rollout 3.0.0 --reason test").await?;
    let rollback = cli.json("rollback --from 3.0.0 --reason test").await?;
    ensure!(rollback["stopped"] == json!(["node-1", "node-2"]), "{rollback}");
    eventually(async || {
        let missed = &cluster.status(0).await?["missed_games"];
        ensure!(items(missed).len() == 1, "{missed}");
        Ok(())
    })
    .await?;
    let named = ["games lack it on node-1 (its agent has stopped"];
    let kill = "kill loot --reason test --timeout 4s";
    assert_contains(&cli.stderr(exit::TIMEOUT, kill).await?, &named)?;

    // No peer is left to tell the controller.
    cluster.stop(0).await?;
    cluster.start(0).await?;
    let mut rollback =
        cluster.cli(0)?.spawn("rollback --from 2.0.0 --reason test --timeout 60s")?;
    rollback.until_stderr("waiting for the games on node-1").await?;
    cluster.start(STRANDED).await?;
    let result = rollback.exits(exit::OK).await?;
    assert_contains(&result, &["on 2/3 nodes", "agent STOPPED while games ran: node-2\n"])?;
    games[0].await_state("1.0.0", &["loot"]).await?;

    // A crash counts too, also for a command at an agent.
    cluster.start(RETIRED).await?;
    eventually(async || {
        let members = &cluster.status(RETIRED).await?["members"];
        ensure!(find(members, "name", "node-1")?["usage"][0]["games"][0].is_object(), "{members}");
        Ok(())
    })
    .await?;
    cluster.agents[STRANDED].kill().await?;
    cluster.await_membership().await?;
    let cli = cluster.cli(RETIRED)?;
    cli.ok("unkill loot --reason test").await?;
    assert_contains(&cli.stderr(exit::TIMEOUT, kill).await?, &named)
}

/// Returns the hosts that a kill names as stopped.
async fn named_by_kill(cluster: &Cluster) -> Result<serde_json::Value> {
    let kill = cluster.cli(0)?.channel(PROD).json("kill loot --reason test").await?;
    cluster.cli(0)?.channel(PROD).ok("unkill loot --reason test").await?;
    Ok(kill.get("stopped").cloned().unwrap_or(json!([])))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_game_that_uses_http_counts_as_running_but_monitoring_and_commands_do_not() -> Result<()>
{
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[&[], &[], &[], &[]]).await?;
    cluster.agents[1].post("/v1/evaluate", json!({"requests": [request(1)]})).await?;
    cluster.agents[2].post("/ofrep/v1/evaluate/flags", json!({})).await?;
    cluster.get(4, "/v1/params").await?;
    for path in ["/v1/ruleset", "/v1/status"] {
        cluster.get(3, path).await?;
    }
    cluster.metric(3, "cairn_members").await?;
    let command = [("user-agent", concat!("cairn/", env!("CARGO_PKG_VERSION")))];
    cairn_harness::http::send(cluster.agents[3].endpoint()?, "GET", "/v1/params", &command, "")
        .await?
        .ok()?;
    for agent in 1..=4 {
        cluster.stop(agent).await?;
    }
    let named = named_by_kill(&cluster).await?;
    ensure!(named == json!(["node-1", "node-2", "node-4"]), "{named}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unserved_channel_is_a_finding_but_one_without_a_release_is_not() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[]).await?;
    cluster.add(Role::SeedsOnly, &[PROD, "hunt/beta"], &[]).await?;
    cluster.offline_cli().ok("build 1.0.0 --out shipped.bundle").await?;
    let open = |channel| {
        let shipped = Version::shipped(&cluster.path("shipped.bundle"), Scope::default())?;
        anyhow::Ok(Reader::starting_with(shipped, &cluster.path("node-1"), channel)?)
    };
    let (_early, misconfigured) = (open("hunt/beta")?, open("hunt/dev")?);
    await_finding(&cluster, "channel_not_served", &["on node-1 asks for hunt/dev, which"]).await?;
    misconfigured.close();
    await_finding(&cluster, "channel_not_served", &[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_name_a_host_with_another_games_directory_until_its_games_have_moved() -> Result<()>
{
    let _slot = slot::take();
    let root = tempfile::tempdir()?;
    let [old, new, third] = ["old", "new", "third"].map(|name| root.path().join(name));
    let mut cluster =
        cluster_with_baseline(&[&[&format!("CAIRN_GAMES={}", old.display())]]).await?;
    let restart = async |cluster: &mut Cluster, games: &std::path::Path| {
        cluster.stop(1).await?;
        cluster.agents[1].set_variable("CAIRN_GAMES", &games.to_string_lossy());
        cluster.start(1).await?;
        named_by_kill(cluster).await
    };
    let stranded = eventually(async || Game::open(&old)).await?;
    await_games(&cluster, 1, true).await?;
    ensure!(restart(&mut cluster, &old).await? == json!([]));
    await_games(&cluster, 1, true).await?;
    // The second restart has no connected game to learn from.
    for _ in 0..2 {
        ensure!(restart(&mut cluster, &new).await? == json!(["node-1"]));
    }
    ensure!(cluster.status(0).await?["stopped"][0]["returned"] == true);

    stranded.0.close();
    let moved = eventually(async || Game::open(&new)).await?;
    eventually(async || {
        ensure!(items(&cluster.status(0).await?["stopped"]).is_empty());
        Ok(())
    })
    .await?;
    moved.0.close();
    await_games(&cluster, 1, false).await?;
    ensure!(restart(&mut cluster, &third).await? == json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_on_another_channel_is_reported_until_all_its_games_have_moved() -> Result<()> {
    const BETA: &str = "hunt/beta";
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[]).await?;
    cluster.add(Role::SeedsOnly, &[], &[&format!("CAIRN_CHANNELS={PROD}")]).await?;
    let state = cluster.path("node-1");
    let open = async |channel| eventually(async || Ok(Reader::open(&state, channel)?)).await;
    let await_stopped = async |cluster: &Cluster, count: usize| {
        eventually(async || {
            let stopped = &cluster.status(0).await?["stopped"];
            ensure!(items(stopped).len() == count, "{stopped}");
            Ok(())
        })
        .await
    };
    let [first, second] = [open(PROD).await?, open(PROD).await?];
    await_games(&cluster, 1, true).await?;
    cluster.stop(1).await?;
    cluster.agents[1].set_variable("CAIRN_CHANNELS", BETA);
    cluster.start(1).await?;
    cluster.release(BETA, "1.0.0").await?;

    // One game moves, and the other misses a kill.
    first.close();
    let _first = open(BETA).await?;
    cluster.cli(0)?.channel(PROD).ok("kill loot --reason test").await?;
    let remedy = "restart all of those games with the new directory or channel";
    // The finding takes 30 s, which is the fixture's timeout.
    cairn_harness::eventually(async || {
        let findings = cluster.status(0).await?["findings"].to_string();
        assert_contains(&findings, &["agent_stopped", "no changes of hunt/prod", remedy])
    })
    .await?;

    second.close();
    let _second = open(BETA).await?;
    await_stopped(&cluster, 0).await?;
    await_finding(&cluster, "agent_stopped", &[]).await?;

    let misconfigured = open(PROD).await?;
    await_stopped(&cluster, 1).await?;
    misconfigured.close();
    await_stopped(&cluster, 0).await?;

    cluster.stop(1).await?;
    cluster.start(1).await?;
    let unkill = cluster.cli(0)?.channel(PROD).json("unkill loot --reason test").await?;
    ensure!(unkill.get("stopped").is_none(), "{unkill}");
    Ok(())
}

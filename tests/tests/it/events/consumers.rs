//! Consumer names, and the start position of a new consumer.

use anyhow::{Result, ensure};
use cairn_harness::{Cli, http, slot};
use serde_json::json;

use crate::control::fixture::{Cluster, Node, PROD, Role, eventually, exit, find, items};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_are_flagged_when_new_and_can_be_listed_and_deleted() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    for name in ["game", "match-1"] {
        assert_eq!(cluster.subscribe(0, name).await?["new_consumer"], true);
        assert!(cluster.subscribe(0, name).await?["new_consumer"].is_null());
    }
    cluster.cli(0)?.ok("events consumers --delete match-1").await?;
    cluster.cli(0)?.exits(exit::USAGE, "events consumers --delete match-1").await?;
    cluster.agents[0].kill().await?;
    cluster.start(0).await?;

    let listed = &cluster.cli(0)?.json("events consumers").await?["consumers"];
    assert_eq!(items(listed).len(), 1, "{listed}");
    find(listed, "name", "game")?;
    assert_eq!(cluster.subscribe(0, "match-1").await?["new_consumer"], true);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_host_refuses_consumers_until_synced_and_replays_nothing() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_event(0, "old").await?;
    cluster.agents[0].proxy().pause();
    let new = cluster.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
    cluster.launch(new).await?;

    let early = http::send(cluster.api(new)?, "GET", "/v1/events?consumer=game", &[], "").await?;
    assert_eq!(early.status, 503, "{}", early.json()?);
    assert!(early.headers.contains_key("retry-after"));

    cluster.agents[0].proxy().resume();
    eventually(async || cluster.subscribe(new, "game").await).await?;
    eventually(async || {
        ensure!(cluster.status(new).await?["log"]["events"] == 1, "the old event has not arrived");
        Ok(())
    })
    .await?;
    cluster.publish_event(0, "last").await?;
    assert_eq!(cluster.payloads(new, "game").await?, json!(["last"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_controller_waits_for_former_peers_before_it_places_a_consumer() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    eventually(async || Ok(std::fs::metadata(cluster.state(0).join("peers"))?)).await?;
    cluster.agents[0].stop().await?;
    cluster.agents[1].stop().await?;
    cluster.agents[0].start().await?;

    let early = http::send(cluster.api(0)?, "GET", "/v1/events?consumer=game", &[], "").await?;
    assert_eq!(early.status, 503, "{}", early.json()?);

    // The peer never returns, and the wait ends.
    eventually(async || cluster.subscribe(0, "game").await).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_restore_replays_nothing_unless_it_keeps_the_cursors() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    eventually(async || cluster.subscribe(1, "game").await).await?;
    cluster.agents[1].stop().await?;
    let (state, backup) = (cluster.state(1).to_owned(), cluster.path("backup"));
    Cli::new("cp").arg("-a").ok(&[&state, &backup]).await?;
    cluster.publish_event(0, "since the backup").await?;

    for (round, marker) in [None, Some("keep-cursors\n"), Some("")].into_iter().enumerate() {
        std::fs::remove_dir_all(&state)?;
        Cli::new("cp").arg("-a").ok(&[&backup, &state]).await?;
        marker.map(|text| std::fs::write(state.join("restored"), text)).transpose()?;
        cluster.start(1).await?;
        ensure!(!state.join("restored").exists());
        if marker == Some("") {
            // The gap outlasts a crash.
            cluster.agents[1].kill().await?;
            cluster.start(1).await?;
            let page = eventually(async || cluster.subscribe(1, "game").await).await?;
            assert_eq!((&page["gap"], &page["events"]), (&json!({"events": null}), &json!([])));
            cluster.publish_event(0, "last").await?;
            let query = format!("game&wait=25s&cursor={}", page["cursor"].as_str().unwrap_or(""));
            assert_eq!(cluster.subscribe(1, &query).await?["events"][0]["payload"], "last");
        } else {
            let first = cluster.receive(1, "game", |_| true).await?;
            assert_eq!(first[0]["payload"], "since the backup");
            let log = std::fs::read_to_string(cluster.agents[1].log())?;
            ensure!(round > 0 || log.contains("the state directory is a copy"), "{log}");
        }
        cluster.agents[1].stop().await?;
    }
    Ok(())
}

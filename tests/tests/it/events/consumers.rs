//! Consumer names, and the start position of a new consumer.

use anyhow::{Result, ensure};
use cairn_harness::{http, slot};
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
async fn a_consumer_at_a_starting_agent_gets_a_gap_only_if_it_has_missed_an_event() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_event(0, "old").await?;
    for is_quiet in [true, false] {
        cluster.agents[0].proxy().pause();
        let new = cluster.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
        cluster.launch(new).await?;
        let connect = async {
            eventually(async || {
                let log = std::fs::read_to_string(cluster.agents[new].log())?;
                ensure!(log.contains("a new consumer has asked"), "{log}");
                Ok(())
            })
            .await?;
            if !is_quiet {
                cluster.publish_event(0, "missed").await?;
            }
            cluster.agents[0].proxy().resume();
            Ok(())
        };
        let first = eventually(async || cluster.subscribe(new, "game").await);
        let (page, ()) = tokio::try_join!(first, connect)?;
        assert_eq!((page["gap"].is_null(), &page["events"]), (is_quiet, &json!([])), "{page}");
        // The gap repeats until it is acknowledged, and never raises the alert.
        assert_eq!(cluster.subscribe(new, "game").await?["gap"], page["gap"]);
        assert!(cluster.metric(new, "cairn_consumer_gaps_total").await? < 1.0);
        cluster.agents[new].kill().await?;
    }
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

//! Cursors, event keys and channel names in a fleet of two releases.

use anyhow::Result;
use cairn_harness::{http, slot};
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role};
use cairn_tests::subscriber::Subscriber;
use serde_json::json;

use super::release::previous_binary;
use crate::BINARY;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the previous release"]
async fn cursor_moves_between_releases_while_publishers_restart() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(previous_binary().await?).build().await?;
    let old = fleet.prepare(Node::new(Role::AllKeys, &[CHANNEL])).await?;
    let new = fleet.prepare(Node::new(Role::SeedsOnly, &[CHANNEL])).await?;
    fleet.agents[new].set_binary(BINARY.into());
    fleet.start_all().await?;
    let mut games = Vec::new();
    for agent in &fleet.agents {
        games.push(Subscriber::new(agent, agent.name()).await?);
    }

    let mut published = Vec::new();
    for (round, restarts) in [None, Some(old), Some(new), None].into_iter().enumerate() {
        if let Some(agent) = restarts {
            fleet.stop(agent).await?;
            fleet.start(agent).await?;
        }
        for publisher in &fleet.agents {
            let payload = format!("{round} at {}", publisher.name());
            publisher.post("/v1/events", json!({"topic": "t", "payload": payload})).await?;
            // The games start at different releases, and swap agents in each round.
            for (first, game) in games.iter_mut().enumerate() {
                game.read_through(&fleet.agents[(first + round) % 2], &payload).await?;
            }
            published.push(payload);
        }
    }
    for game in games {
        assert_eq!(game.payloads(), published);
        assert!(game.gaps.is_empty(), "{game:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the previous release"]
async fn channel_names_pass_through_the_previous_release() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(previous_binary().await?).build().await?;
    // The previous release must start with the variable. Upgraded, this agent still publishes to all.
    let region = Node::new(Role::AllKeys, &["hunt/eu"]).settings(&["CAIRN_FLEET_WIDE_EVENTS=true"]);
    let old = fleet.prepare(region).await?;
    let prod = fleet.prepare(Node::new(Role::SeedsOnly, &["hunt/prod"])).await?;
    let staging = fleet.prepare(Node::new(Role::SeedsOnly, &["hunt/staging"])).await?;
    let ephemeral = Node::new(Role::SeedsOnly, &["hunt/staging"]).settings(&["--ephemeral"]);
    let sidecar = fleet.prepare(ephemeral).await?;
    [prod, sidecar].into_iter().for_each(|new| fleet.agents[new].set_binary(BINARY.into()));
    fleet.start_all().await?;
    let mut games = Vec::new();
    for agent in &fleet.agents {
        games.push(Subscriber::new(agent, "game").await?);
    }
    let publish = async |fleet: &Fleet, agent: usize, payload: &str, n: u64| {
        let event = json!({"topic": "t", "payload": payload, "key": {"scope": "grant", "n": n}});
        let (api, key) = (fleet.api(agent)?, [("idempotency-key", payload)]);
        http::send(api, "POST", "/v1/events", &key, event.to_string()).await?.ok()
    };
    // A controller of the previous release accepts a forwarded event, and drops its names.
    publish(&fleet, sidecar, "forwarded", 0).await?;
    fleet.await_events().await?;
    fleet.stop(sidecar).await?;
    let first = publish(&fleet, staging, "before", 1).await?;
    fleet.await_events().await?;
    fleet.stop(staging).await?;
    fleet.agents[staging].set_binary(BINARY.into());
    fleet.start(staging).await?;
    assert_eq!(publish(&fleet, staging, "before", 1).await?["id"], first["id"]);

    // Production can get these events only from the log of the previous release.
    fleet.stop(prod).await?;
    publish(&fleet, staging, "repeat", 1).await?;
    publish(&fleet, staging, "test", 2).await?;
    games[old].read_through(&fleet.agents[old], "test").await?;
    fleet.stop(staging).await?;
    fleet.start(prod).await?;
    fleet.await_events().await?;
    publish(&fleet, old, "real", 2).await?;
    games[prod].read_through(&fleet.agents[prod], "real").await?;

    fleet.stop(old).await?;
    fleet.agents[old].set_binary(BINARY.into());
    fleet.start(old).await?;
    fleet.start(staging).await?;
    publish(&fleet, old, "last", 3).await?;
    // The first game got staging's event from the previous release, and now also gets the one that it displaced.
    for (agent, grants) in [(old, &["test", "real"][..]), (prod, &["real"]), (staging, &["test"])] {
        games[agent].read_through(&fleet.agents[agent], "last").await?;
        let expected = [&["forwarded", "before"], grants, &["last"]].concat();
        assert_eq!(games[agent].payloads(), expected, "agent {agent}");
        assert!(games[agent].gaps.is_empty(), "{:?}", games[agent]);
    }
    Ok(())
}

/// There are more keys than the index keeps in memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the previous release"]
async fn event_keys_outlast_an_upgrade_and_a_downgrade() -> Result<()> {
    let _slot = slot::take();
    let old = previous_binary().await?;
    let mut fleet = Fleet::builder(&old).start(1).await?;
    let publish = async |fleet: &Fleet, topic: &str, keys: &[u64]| {
        let event = |n| json!({"topic": topic, "payload": format!("{n}"), "key": {"scope": "drop", "n": n}});
        let batch = json!({"events": Vec::from_iter(keys.iter().map(event))});
        fleet.agents[0].post("/v1/events/batch", batch).await
    };
    for keys in Vec::from_iter(0..26_000).chunks(250) {
        publish(&fleet, "past", keys).await?;
    }
    let mut game = Subscriber::new(&fleet.agents[0], "game").await?;
    for (new_key, binary) in [(30_000, BINARY.into()), (30_001, old)] {
        fleet.stop(0).await?;
        fleet.agents[0].set_binary(binary);
        fleet.start(0).await?;
        publish(&fleet, "t", &[0, 12_345, 25_999, 30_000]).await?;
        publish(&fleet, "t", &[new_key]).await?;
        game.read_through(&fleet.agents[0], &new_key.to_string()).await?;
    }
    assert_eq!(game.payloads(), ["30000", "30001"]);
    Ok(())
}

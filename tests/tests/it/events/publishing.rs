//! Batches, and the channels of events.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, Node, PROD, Role, eventually, items};

fn batch(payloads: &[&str]) -> Value {
    json!({"events": payloads.iter().map(|payload| json!({"topic": "t", "payload": payload})).collect::<Value>()})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_is_idempotent_ordered_and_atomic() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    cluster.subscribe(0, "game").await?;
    let post = async |key, body| cluster.post(0, "/v1/events/batch", key, &body).await;

    let first = post(Some("k"), batch(&["a", "b", "c"])).await?;
    let retry = post(Some("k"), batch(&["a", "b", "c"])).await?;
    assert_eq!((first.status, retry.status), (201, 200));
    assert_eq!(first.json()?["ids"], retry.json()?["ids"]);
    assert_eq!(post(Some("k"), batch(&["a", "x", "c"])).await?.status, 422);

    let oversized = post(None, batch(&["fits", &"x".repeat(20_000)])).await?;
    assert_eq!((oversized.status, &oversized.json()?["field"]), (413, &json!("events[1]")));
    assert_eq!(post(None, batch(&["x"; 257])).await?.status, 413);

    cluster.publish_event(0, "last").await?;
    let events = cluster.receive(0, "game", |event| event["payload"] == "last").await?;
    let field = |name: &str| events.iter().map(|event| event[name].clone()).collect::<Vec<_>>();
    assert_eq!(field("payload"), ["a", "b", "c", "last"]);
    assert_eq!(field("id")[..3], *items(&first.json()?["ids"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn channel_event_reaches_only_that_channels_consumers() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[PROD, "hunt/staging"], &[]).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    let consumers = [
        (0, "both", json!(["hunt/staging", PROD, "last"])),
        (0, "one&channel=hunt/staging", json!(["hunt/staging", "last"])),
        (1, "production", json!([PROD, "last"])),
    ];
    for (agent, query, _) in &consumers {
        cluster.subscribe(*agent, query).await?;
    }
    for (channel, status) in [("hunt/staging", 201), (PROD, 201), ("hunt/porod", 404)] {
        // Each channel has event keys of its own.
        let event = json!({"topic": "t", "channel": channel, "payload": channel, "key": {"scope": "s", "n": 1}});
        // Until the agent has compared records with its peer, an unknown channel gets 503.
        eventually(async || {
            let response = cluster.post(0, "/v1/events", None, &event).await?;
            ensure!(response.status == status, "{channel}: {}", response.json()?);
            Ok(())
        })
        .await?;
    }
    cluster.publish_event(0, "last").await?;
    for (agent, query, expected) in consumers {
        assert_eq!(cluster.payloads(agent, query).await?, expected, "{query}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn event_without_a_channel_reaches_the_channel_names_of_its_agent() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    let [controller, hunt, lobby, staging, region] = [0, 1, 2, 3, 4];
    cluster.add(Role::Controller, &[], &[]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.add(Role::SeedsOnly, &["lobby/prod"], &[]).await?;
    cluster.add(Role::SeedsOnly, &["hunt/staging"], &["--ephemeral"]).await?;
    cluster.add(Role::SeedsOnly, &["hunt/eu"], &["CAIRN_FLEET_WIDE_EVENTS=true"]).await?;
    let everything = json!(["test", "test 1", "lobby", "all 2", "*", "region", "last"]);
    let consumers = [
        (hunt, "game", json!(["prod 1", "lobby", "all 2", "*", "region", "last"])),
        (staging, "game", json!(["test", "test 1", "all 2", "*", "region", "last"])),
        (region, "game", json!(["all 1", "all 2", "*", "region", "last"])),
        (hunt, "audit&channel=*", everything.clone()),
        (controller, "audit", everything),
    ];
    for (agent, query, _) in &consumers {
        cluster.subscribe(*agent, query).await?;
    }
    let plain = |payload| json!({"topic": "grant", "payload": payload});
    let keyed =
        |payload, n| json!({"topic": "grant", "payload": payload, "key": {"scope": "s", "n": n}});
    let for_all = json!({"topic": "grant", "payload": "*", "channel": "*"});
    for (agent, events) in [
        (staging, json!([plain("test"), keyed("test 1", 1)])),
        (lobby, json!([keyed("prod 1", 1), plain("lobby")])),
        (controller, json!([keyed("all 1", 1), keyed("all 2", 2)])),
        (hunt, json!([keyed("repeat", 1), keyed("repeat", 2)])),
        (staging, json!([for_all])),
        (region, json!([plain("region")])),
    ] {
        cluster.post(agent, "/v1/events/batch", None, &json!({"events": events})).await?.ok()?;
        cluster.await_events().await?;
    }
    cluster.cli(staging)?.ok(r#"events publish grant "last" --channel *"#).await?;
    for (agent, query, expected) in &consumers {
        assert_eq!(cluster.payloads(*agent, query).await?, *expected, "{query} at {agent}");
    }
    // A second session passes over the same events.
    assert_eq!(cluster.payloads(hunt, "game").await?, consumers[0].2);
    cluster.await_log(hunt, "WARN", "events withheld").await?;
    assert_eq!(cluster.log(hunt)?.matches("events withheld").count(), 1);

    cluster.stop(hunt).await?;
    cluster.start(hunt).await?;
    assert_eq!(cluster.payloads(hunt, "game").await?, consumers[0].2, "after a restart");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publish_with_cursor_ahead_is_retryable() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let behind = cluster.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
    cluster.start(behind).await?;
    cluster.stop(behind).await?;
    cluster.subscribe(0, "game").await?;
    cluster.publish_event(0, "cause").await?;
    let cursor = &cluster.receive(0, "game", |_| true).await?[0]["cursor"];
    cluster.agents[0].kill().await?;
    cluster.agents[behind].start().await?;

    let reply = json!({"topic": "t", "payload": "last", "cursor": cursor, "timeout_ms": 200});
    let early = cluster.post(behind, "/v1/events", Some("reply"), &reply).await?;
    assert_eq!(early.status, 503, "{}", early.json()?);
    assert!(early.headers.contains_key("retry-after"));

    cluster.start(0).await?;
    eventually(async || cluster.post(behind, "/v1/events", Some("reply"), &reply).await?.ok())
        .await?;
    assert_eq!(cluster.payloads(0, "game").await?, json!(["cause", "last"]));
    Ok(())
}

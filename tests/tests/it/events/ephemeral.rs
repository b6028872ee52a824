//! Agents with `--ephemeral` publish through controllers.

use anyhow::Result;
use cairn_harness::slot;
use serde_json::json;

use crate::control::fixture::{Cluster, PROD, Role};

const SIDECAR: usize = 2;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishes_survive_the_loss_of_either_controller_and_are_delivered_once() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    for _ in 0..SIDECAR {
        cluster.add(Role::Controller, &[PROD], &[]).await?;
    }
    cluster.add(Role::SeedsOnly, &[PROD], &["--ephemeral"]).await?;
    cluster.subscribe(SIDECAR, "game").await?;
    let publish = async |cluster: &Cluster, payload: &str| {
        // Replicate, so that no event depends on an event that only a killed controller has.
        let event = json!({"topic": "t", "payload": payload, "level": "replicated:1"});
        cluster.post(SIDECAR, "/v1/events", Some(payload), &event).await
    };

    let id = publish(&cluster, "first").await?.ok()?["id"].clone();
    for controller in 0..SIDECAR {
        cluster.agents[controller].kill().await?;
        assert_eq!(publish(&cluster, "first").await?.ok()?["id"], id);
        publish(&cluster, &format!("without-{controller}")).await?.ok()?;
        cluster.start(controller).await?;
    }

    for controller in 0..SIDECAR {
        cluster.stop(controller).await?;
    }
    let refused = publish(&cluster, "last").await?;
    assert_eq!(refused.status, 503, "{}", refused.json()?);
    assert!(refused.headers.contains_key("retry-after"));
    for controller in 0..SIDECAR {
        cluster.start(controller).await?;
    }
    publish(&cluster, "last").await?.ok()?;

    assert_eq!(
        cluster.payloads(SIDECAR, "game").await?,
        json!(["first", "without-0", "without-1", "last"])
    );
    let status = cluster.status(SIDECAR).await?;
    let own = status["node"].as_str().expect("a status has the node's id");
    assert!(!status["vector"].to_string().contains(&own[..8]), "sidecar has a stream: {status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_frame_batch_arrives_complete_and_in_order() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &["--ephemeral"]).await?;
    cluster.subscribe(0, "game").await?;
    let payloads = (0..60).map(|n| format!("{n:>9000}")).chain(["last".to_owned()]);
    let payloads: Vec<String> = payloads.collect();
    let events: Vec<_> =
        payloads.iter().map(|payload| json!({"topic": "t", "payload": payload})).collect();
    cluster.post(1, "/v1/events/batch", None, &json!({"events": events})).await?.ok()?;
    assert!(cluster.payloads(0, "game").await? == json!(payloads), "the payloads differ");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sidecar_with_a_small_log_skips_old_events_and_knows_their_keys() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    let keyed = json!({"topic": "t", "payload": "first", "key": {"scope": "boss", "n": 1}});
    cluster.post(0, "/v1/events", None, &keyed).await?.ok()?;
    let events = vec![json!({"topic": "old", "payload": "x".repeat(10_000)}); 80];
    for _ in 0..5 {
        cluster.post(0, "/v1/events/batch", None, &json!({"events": events})).await?.ok()?;
    }
    // The age of the events is the condition: none is skipped in its first ten seconds.
    tokio::time::sleep(std::time::Duration::from_secs(10)).await;

    let settings = ["--ephemeral", "CAIRN_EVENT_LOG=1MiB"];
    cluster.add(Role::SeedsOnly, &[PROD, "hunt/staging"], &settings).await?;
    let staging = "test&channel=hunt/staging";
    cluster.subscribe(1, "game").await?;
    cluster.subscribe(1, staging).await?;
    cluster.post(0, "/v1/events", None, &keyed).await?.ok()?;
    // So far, only production has had the key.
    for mut event in [keyed, json!({"topic": "t", "payload": "last"})] {
        event["channel"] = json!("*");
        cluster.post(0, "/v1/events", None, &event).await?.ok()?;
    }
    assert_eq!(cluster.payloads(1, "game").await?, json!(["last"]));
    assert_eq!(cluster.payloads(1, staging).await?, json!(["first", "last"]));
    let sent = cluster.metric(0, r#"cairn_gossip_sent_bytes_total{kind="events"}"#).await?;
    let stored = cluster.metric(1, "cairn_log_bytes ").await?;
    assert!(sent < 1.5e6 && stored < 1.5e6, "of 4 MB, {sent} B were sent and {stored} B stored");
    Ok(())
}

//! Agents that miss part of the fleet's history neither replay events nor report false gaps.

use std::fs;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use cairn_api::cursor;
use cairn_gossip::Dot;
use cairn_harness::{http, slot};
use cairn_tests::check::until;
use cairn_tests::subscriber::Subscriber;
use cairn_trust::identity::Verifier;
use serde_json::json;

use super::timers::instant_ms;
use crate::control::fixture::{Cluster, Node, PROD, Role, assert_contains};

const TIMER: &str = "timer \"beat\" {\n  every = \"1s\"\n  missed = \"fire\"\n}
rule \"tick\" {\n  on = timer.beat\n  broadcast \"tick\" {}\n}\n";
const PERIOD_MS: u64 = 1_000;

fn now_ms() -> Result<u64> {
    Ok(UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}

fn last_instant_ms(consumer: &Subscriber) -> Option<u64> {
    consumer.events.last().map(instant_ms)
}

/// The last instant that etcd records as complete.
async fn completed_ms(cluster: &Cluster) -> Result<Option<u64>> {
    let mut records = cluster.etcd_entries(&format!("/cairn/v2/timers/{PROD}")).await?;
    let Some((_, record)) = records.pop_first() else { return Ok(None) };
    let verifier = Verifier::new(cairn_trust::directory::open_with(&cluster.path("keys"), None)?);
    let progress = verifier.timer_progress(PROD, record.into())?;
    Ok(progress.last.map(|last| last.instant_ms.cast_unsigned()))
}

/// Marks a consumer's events as lost in its cursor, as an agent does after waiting 150 s for them.
fn mark_lost(consumer: &mut Subscriber) -> Result<()> {
    let mut decoded = cursor::decode(&consumer.cursor).ok().context("an invalid cursor")?;
    for event in &consumer.events {
        let dot: Dot = event["id"].as_str().context("an event without an id")?.parse()?;
        if let Some(entry) = decoded.get_mut(&dot.stream.slot()) {
            entry.is_lost = true;
        }
    }
    consumer.cursor = cursor::encode(&decoded);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn timers_neither_repeat_nor_drop_instants_when_every_disk_is_lost() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    let mut online = Subscriber::new(&cluster.agents[0], "online").await?;
    let mut offline = Subscriber::new(&cluster.agents[0], "offline").await?;
    let folder = cluster.write_rules("hunt", "1.0.0", &[])?;
    fs::write(cluster.path(&folder).join("timer.rules.hcl"), TIMER)?;
    cluster.cli(0)?.ok(&format!("publish {folder} --version 1.0.0")).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.await_durable().await?;
    until("an instant is complete", async || Ok(completed_ms(&cluster).await?.is_some())).await?;
    // The next leader fires incomplete instants again, so receive one of those too.
    let complete = completed_ms(&cluster).await?;
    online.read_until(&cluster.agents[0], |read| last_instant_ms(read) > complete).await?;

    cluster.destroy_all().await?;
    let complete_ms = completed_ms(&cluster).await?.context("the record is gone")?;
    let received_ms = last_instant_ms(&online).context("no instant")?;
    mark_lost(&mut online)?;
    online.events.clear();
    cluster.start(0).await?;

    let (agent, restarted_ms) = (&cluster.agents[0], now_ms()?);
    offline.read_until(agent, |read| !read.gaps.is_empty()).await?;
    for (mut consumer, after_ms) in [(offline, complete_ms), (online, received_ms.max(complete_ms))]
    {
        consumer.read_until(agent, |read| last_instant_ms(read) > Some(restarted_ms)).await?;
        let instants: Vec<_> = consumer.events.iter().map(instant_ms).collect();
        let expected = (1..).map(|n| after_ms + n * PERIOD_MS).take(instants.len());
        assert_eq!(instants, expected.collect::<Vec<_>>(), "{consumer:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_sidecar_knows_keys_and_topics_of_evicted_events() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[PROD], &["CAIRN_EVENT_LOG=1MiB"]).await?;
    let controller = &cluster.agents[0];
    let mut quiet = Subscriber::new(controller, "quiet&topics=t").await?;
    let mut busy = Subscriber::new(controller, "busy&topics=chat").await?;
    let payout = json!({"topic": "t", "payload": "payout", "key": {"scope": "season", "n": 7}});
    controller.post("/v1/events", &payout).await?;
    quiet.read_through(controller, "payout").await?;
    controller.post("/v1/events", json!({"topic": "chat"})).await?;
    let filler = json!({"topic": "filler", "payload": "x".repeat(15_000)});
    for count in [60, 20] {
        controller.post("/v1/events/batch", json!({"events": vec![&filler; count]})).await?;
    }
    until("the payout and the chat event are evicted", async || {
        // A publish triggers eviction, and gets 429 while all events are too young for it.
        let response = cluster.post(0, "/v1/events", None, &json!({"topic": "filler"})).await?;
        let mut probe = busy.clone();
        probe.poll(controller, "0s").await?;
        Ok(response.status != 429 && !probe.gaps.is_empty())
    })
    .await?;

    cluster.add(Role::SeedsOnly, &[PROD], &["--ephemeral"]).await?;
    cluster.agents[0].post("/v1/events", &payout).await?;
    cluster.publish_event(0, "last").await?;
    let sidecar = &cluster.agents[1];
    quiet.read_through(sidecar, "last").await?;
    assert_eq!(quiet.payloads(), ["payout", "last"]);
    ensure!(quiet.gaps.is_empty(), "a false gap: {quiet:?}");
    busy.read_until(sidecar, |read| !read.gaps.is_empty()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_started_alone_delivers_only_events_since_subscription() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_event(0, "history").await?;
    let second = now_ms()? / 1_000;
    until("a later era can start", async || Ok(now_ms()? / 1_000 > second)).await?;
    let alone = Node::new(Role::SeedsOnly, &[PROD]).trust("keys").settings(&["--embedded"]);
    let new = cluster.prepare(alone).await?;
    cluster.agents[new].set_seeds(Vec::new());
    cluster.agents[new].start().await?;
    let mut game = Subscriber::new(&cluster.agents[new], "game").await?;
    cluster.publish_event(new, "local").await?;
    cluster.publish_event(0, "before meeting").await?;

    // The older agent restarts with the new one as its seed.
    cluster.stop(0).await?;
    cluster.start(0).await?;
    cluster.publish_event(0, "last").await?;
    game.read_through(&cluster.agents[new], "last").await?;
    assert_eq!(game.payloads(), ["local", "before meeting", "last"]);
    ensure!(game.gaps.is_empty(), "a false gap: {game:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_ages_instances_and_scopes_get_400() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    let api = cluster.api(0)?;
    let check =
        async |method: &str, path: &str, headers: &[(&str, &str)], body: &str, code: &str| {
            let response = http::send(api, method, path, headers, body.to_owned()).await?;
            ensure!(response.status == 400, "{path} {headers:?}: {response:?}");
            assert_contains(&response.text(), &[code])
        };
    let consume = "/v1/events?consumer=game";
    for age in ["", "0s", "-1s", "5", "soon", "99999999999999999999d"] {
        check("GET", &format!("{consume}&max_age={age}"), &[], "", "bad-max-age").await?;
    }
    let ack = json!({"cursor": cluster.subscribe(0, "game&max_age=1m").await?["cursor"]});
    let numbers = ["", "-1", "one", "18446744073709551616"].map(|value| ("cairn-instance", value));
    for header in numbers.into_iter().chain([("cairn-resume", "true"), ("cairn-resume", "yes")]) {
        check("GET", consume, &[header], "", "bad-instance").await?;
        check("POST", "/v1/consumers/game/ack", &[header], &ack.to_string(), "bad-instance")
            .await?;
    }
    for scope in ["", "global"] {
        let headers = [("idempotency-key", "k"), ("idempotency-scope", scope)];
        check("POST", "/v1/events", &headers, r#"{"topic":"t"}"#, "bad-key").await?;
        check("POST", "/v1/events/batch", &headers, r#"{"events":[{"topic":"t"}]}"#, "bad-key")
            .await?;
    }
    assert_eq!(cluster.status(0).await?["log"]["events"], 0);
    Ok(())
}

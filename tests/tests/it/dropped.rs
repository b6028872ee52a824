//! Metadata of evicted events survives upgrades. Uses the format 3 state directory in `tests/samples/3`.

use anyhow::{Context, Result, ensure};
use cairn_harness::{http, slot};
use cairn_tests::agent::Agent;
use cairn_tests::fleet::{Fleet, Node, Role};
use cairn_tests::sample;
use serde_json::{Value, json};

use crate::BINARY;

async fn request(agent: &Agent, path: &str, key: &str, body: &Value) -> Result<Value> {
    let headers: &[(&str, &str)] = &[("idempotency-key", key)];
    let headers = if key.is_empty() { &[] } else { headers };
    match body {
        Value::Null => http::send(agent.api()?, "GET", path, headers, "").await?.ok(),
        body => http::send(agent.api()?, "POST", path, headers, body.to_string()).await?.ok(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_event_metadata_survives_upgrade() -> Result<()> {
    let _slot = slot::take();
    let expected: Value = sample::expected("3")?;
    let mut fleet = Fleet::builder(BINARY).directory(sample::unpack("3")?).build().await?;
    fleet.prepare(Node::new(Role::AllKeys, &["hunt/prod"]).name("alpha")).await?;
    let agent = &mut fleet.agents[0];
    agent.start().await?;

    let (no_body, poll) = (Value::Null, "/v1/events?consumer=away&wait=5s");
    let page = request(agent, poll, "", &no_body).await?;
    ensure!(page["gap"]["events"] == expected["missed"], "the gap is {}", page["gap"]);
    let events = page["events"].as_array().context("no events")?;
    ensure!(events.last().context("no event")?["id"] == expected["last"]);
    request(agent, "/v1/consumers/away/ack", "", &json!({ "cursor": page["cursor"] })).await?;

    // The evicted event's keys still deduplicate.
    let night = json!({ "topic": "hunt.night", "key": { "scope": "hunt-night", "n": 20_261_218 } });
    let again = request(agent, "/v1/events", "night-1", &night).await?;
    ensure!(again["id"] == expected["first"] && again["repeated"] == true, "{again}");
    request(agent, "/v1/events", "", &night).await?;
    request(agent, "/v1/events", "", &json!({ "topic": "next" })).await?;
    let page = request(agent, poll, "", &no_body).await?;
    ensure!(page["events"][0]["topic"] == "next" && page["gap"].is_null(), "{page}");
    agent.stop().await?;
    Ok(())
}

//! What an agent knew of events that it had dropped is known in every later version: a state directory
//! of format 3, in `tests/samples/3`.

use anyhow::{Context, Result, ensure};
use cairn_harness::{deadline, http};
use cairn_tests::agent::Agent;
use cairn_tests::fleet::{Fleet, Node, Role};
use cairn_tests::sample;
use serde_json::{Value, json};

use crate::BINARY;

async fn ask(agent: &Agent, path: &str, key: &str, body: &Value) -> Result<Value> {
    let headers: &[(&str, &str)] = &[("idempotency-key", key)];
    let headers = if key.is_empty() { &[] } else { headers };
    match body {
        Value::Null => http::send(agent.api()?, "GET", path, headers, "").await?.ok(),
        body => http::send(agent.api()?, "POST", path, headers, body.to_string()).await?.ok(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tar"]
async fn what_was_dropped_stays_known() -> Result<()> {
    let _serial = deadline::lock();
    let expected: Value = sample::expected("3")?;
    let mut fleet = Fleet::builder(BINARY).directory(sample::unpack("3").await?).build().await?;
    fleet.prepare(Node::new(Role::AllKeys, &["hunt/prod"]).name("alpha")).await?;
    let agent = &mut fleet.agents[0];
    agent.start().await?;

    let (nothing, poll) = (Value::Null, "/v1/events?consumer=away&wait=5s");
    let page = ask(agent, poll, "", &nothing).await?;
    ensure!(page["gap"]["events"] == expected["missed"], "the gap is {}", page["gap"]);
    let events = page["events"].as_array().context("no events")?;
    ensure!(events.last().context("no event")?["id"] == expected["last"]);
    ask(agent, "/v1/consumers/away/ack", "", &json!({ "cursor": page["cursor"] })).await?;

    // Its keys count, though it is gone itself.
    let night = json!({ "topic": "hunt.night", "key": { "scope": "hunt-night", "n": 20_261_218 } });
    let again = ask(agent, "/v1/events", "night-1", &night).await?;
    ensure!(again["id"] == expected["first"] && again["repeated"] == true, "{again}");
    ask(agent, "/v1/events", "", &night).await?;
    ask(agent, "/v1/events", "", &json!({ "topic": "next" })).await?;
    let page = ask(agent, poll, "", &nothing).await?;
    ensure!(page["events"][0]["topic"] == "next" && page["gap"].is_null(), "{page}");
    agent.stop().await?;
    Ok(())
}

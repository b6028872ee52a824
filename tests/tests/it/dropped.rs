//! What an agent knew of events that it had dropped is known in every later version: a state directory
//! of format 3, in `tests/samples/3`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use cairn_tests::agent::{Agent, Spec};
use cairn_tests::http;
use serde_json::{Value, json};
use tokio::process::Command;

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
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("samples/3");
    let expected: Value = serde_json::from_slice(&std::fs::read(sample.join("expected.json"))?)?;
    let directory = tempfile::tempdir()?;
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(sample.join("data.tar.gz"))
        .arg("-C")
        .arg(directory.path())
        .status()
        .await?;
    ensure!(unpacked.success(), "tar ended with {unpacked}");
    let spec = Spec {
        binary: PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test")),
        name: "alpha".to_owned(),
        state: directory.path().join("alpha"),
        trust: directory.path().join("keys"),
        seeds: Vec::new(),
        coordinator: vec!["--embedded".to_owned()],
        channels: vec!["hunt/prod".to_owned()],
        environment: Vec::new(),
    };
    let mut agent = Agent::prepare(spec, 0).await?;
    agent.start().await?;

    let (nothing, poll) = (Value::Null, "/v1/events?consumer=away&wait=5s");
    let page = ask(&agent, poll, "", &nothing).await?;
    ensure!(page["gap"]["events"] == expected["missed"], "the gap is {}", page["gap"]);
    let events = page["events"].as_array().context("no events")?;
    ensure!(events.last().context("no event")?["id"] == expected["last"]);
    ask(&agent, "/v1/consumers/away/ack", "", &json!({ "cursor": page["cursor"] })).await?;

    // Its keys count, though it is gone itself.
    let night = json!({ "topic": "hunt.night", "key": { "scope": "hunt-night", "n": 20_261_218 } });
    let again = ask(&agent, "/v1/events", "night-1", &night).await?;
    ensure!(again["id"] == expected["first"] && again["repeated"] == true, "{again}");
    ask(&agent, "/v1/events", "", &night).await?;
    ask(&agent, "/v1/events", "", &json!({ "topic": "next" })).await?;
    let page = ask(&agent, poll, "", &nothing).await?;
    ensure!(page["events"][0]["topic"] == "next" && page["gap"].is_null(), "{page}");
    agent.stop().await?;
    Ok(())
}

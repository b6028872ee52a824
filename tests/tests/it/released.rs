//! The binary under test reads everything that earlier releases stored: state directories, keys, etcd data,
//! consumers and cursors. `tests/samples` has the data and the expected results.
//!
//! These tests use only the CLI and HTTP, like users of those releases.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::{exit, http, slot};
use cairn_tests::agent::Agent;
use cairn_tests::fleet::Fleet;
use cairn_tests::sample;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::BINARY;

/// The parts of `expected.json` that later versions guarantee. Node ids are not guaranteed.
#[derive(Deserialize)]
struct Expected {
    channel: String,
    live: Value,
    history: Vec<Value>,
    versions: Vec<Value>,
    evaluation: Evaluation,
    agents: Vec<StoredAgent>,
    /// All delivered events. Each agent's events are in publish order.
    events: Vec<Event>,
    /// Events with a duplicate key. They have an id but are never delivered.
    copies: Vec<Event>,
    consumers: Vec<StoredConsumer>,
    cursor: Cursor,
}

#[derive(Deserialize)]
struct Evaluation {
    request: Value,
    results: Value,
}

#[derive(Deserialize)]
struct StoredAgent {
    name: String,
}

#[derive(Deserialize)]
struct Event {
    id: String,
    agent: String,
    topic: String,
    #[serde(default)]
    payload: Value,
    #[serde(default)]
    key: Value,
    idempotency_key: Option<String>,
    /// The id of the causal predecessor.
    after: Option<String>,
}

#[derive(Deserialize)]
struct StoredConsumer {
    name: String,
    agent: String,
    topic: Option<String>,
    unread: Vec<String>,
}

/// A client's saved cursor, and the events that follow it.
#[derive(Deserialize)]
struct Cursor {
    text: String,
    unread: Vec<String>,
}

/// A fleet running on an unpacked sample. Dropping it kills all processes and removes all files.
struct Fixture {
    expected: Expected,
    fleet: Fleet,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn initial_build_state_is_readable() -> Result<()> {
    let _slot = slot::take();
    check_sample("1947fc9").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn format_2_state_is_readable() -> Result<()> {
    let _slot = slot::take();
    check_sample("2").await
}

async fn check_sample(sample: &str) -> Result<()> {
    let expected: Expected = sample::expected(sample)?;
    let names = expected.agents.iter().map(|agent| agent.name.as_str());
    let (fleet, coordinator) = sample::fleet(BINARY, sample, names, &[&expected.channel]).await?;
    let mut fixture = Fixture { expected, fleet };
    // etcd is down and the first agent has no peer, but the live version must still be served.
    for agent in &mut fixture.fleet.agents {
        // Interrupt the first start, which migrates the stored data.
        agent.start().await?;
        agent.kill().await?;
        agent.start().await?;
        agent.ready().await?;
        check_served(agent, &fixture.expected).await?;
    }
    let _etcd = sample::start_etcd(&fixture.fleet, &coordinator).await?;

    for agent in &fixture.fleet.agents {
        check_history(agent, &fixture.expected).await?;
    }
    fixture.unread_events_arrive_once().await?;
    fixture.saved_cursor_resumes().await?;
    fixture.old_keys_deduplicate().await?;
    fixture.new_events_arrive_once().await?;
    fixture.versions_go_live().await
}

impl Fixture {
    fn api(&self, agent: &str) -> Result<SocketAddr> {
        let found = self.fleet.agents.iter().find(|one| one.name() == agent);
        found.with_context(|| format!("no agent {agent}"))?.api()
    }

    /// Checks that each consumer resumes after its last ack, including events that its agent missed.
    async fn unread_events_arrive_once(&self) -> Result<()> {
        for consumer in &self.expected.consumers {
            let mut session = Session::new(self.api(&consumer.agent)?, &consumer.name);
            session.topic.clone_from(&consumer.topic);
            let received = session.read(consumer.unread.len()).await?;
            self.check_received(&consumer.unread, &received)
                .with_context(|| format!("consumer {} at {}", consumer.name, consumer.agent))?;
        }
        Ok(())
    }

    /// Checks that a cursor issued by one agent works at all agents.
    async fn saved_cursor_resumes(&self) -> Result<()> {
        let Cursor { text, unread } = &self.expected.cursor;
        for agent in &self.fleet.agents {
            let name = agent.name();
            let mut session = Session::new(agent.api()?, "keeps-its-cursor");
            session.cursor = Some(text.clone());
            let received = session.read(unread.len()).await?;
            self.check_received(unread, &received)
                .with_context(|| format!("saved cursor at {name}"))?;
        }
        Ok(())
    }

    /// Checks that exactly the `unread` events were received, once each, unmodified and in causal order.
    fn check_received(&self, unread: &[String], received: &[Value]) -> Result<()> {
        let ids = received.iter().map(id).collect::<Result<Vec<_>>>()?;
        let mut sorted = ids.clone();
        sorted.sort_unstable();
        let mut expected: Vec<_> = unread.iter().map(String::as_str).collect();
        expected.sort_unstable();
        ensure!(sorted == expected, "received {ids:?} instead of {unread:?}");

        let position = |id: &str| ids.iter().position(|received| *received == id);
        let mut latest: BTreeMap<&str, usize> = BTreeMap::new();
        for event in &self.expected.events {
            let Some(at) = position(&event.id) else { continue };
            for field in ["topic", "payload", "key"] {
                let (found, published) = (&received[at][field], event.field(field));
                ensure!(*found == published, "{}: {field} is {found}, not {published}", event.id);
            }
            if let Some(cause) = event.after.as_deref().and_then(position) {
                ensure!(cause < at, "{} came before its cause", event.id);
            }
            if let Some(before) = latest.insert(&event.agent, at) {
                ensure!(before < at, "{} overtook an earlier event from {}", event.id, event.agent);
            }
        }
        Ok(())
    }

    /// Checks that a retry returns the original id, and that stored event keys still deduplicate.
    async fn old_keys_deduplicate(&self) -> Result<()> {
        for event in self.expected.events.iter().chain(&self.expected.copies) {
            let body = json!({ "topic": event.topic, "payload": event.payload, "key": event.key });
            if let Some(key) = &event.idempotency_key {
                let response = publish(self.api(&event.agent)?, &body, Some(key)).await?;
                ensure!(
                    response["id"] == event.id.as_str() && response["repeated"] == true,
                    "a retry of {} with {key:?} got {response}",
                    event.id
                );
            }
            if !event.key.is_null() {
                // Republish at another agent, as after a failover. A later check shows that it is
                // deduplicated.
                let other = self.fleet.agents.iter().find(|agent| agent.name() != event.agent);
                publish(other.context("another agent")?.api()?, &body, None).await?;
            }
        }
        Ok(())
    }

    /// One event from each agent, and no other, reaches every old consumer.
    async fn new_events_arrive_once(&self) -> Result<()> {
        let mut published = Vec::new();
        for agent in &self.fleet.agents {
            let body = json!({
                // All consumers subscribe to this topic.
                "topic": "raid.start",
                "payload": { "from": agent.name() },
                "level": format!("replicated:{}", self.fleet.agents.len() - 1),
            });
            published.push(id(&publish(agent.api()?, &body, None).await?)?.to_owned());
        }
        published.sort_unstable();
        for consumer in &self.expected.consumers {
            let mut session = Session::new(self.api(&consumer.agent)?, &consumer.name);
            session.topic.clone_from(&consumer.topic);
            let received = session.read(published.len()).await?;
            let mut ids = received.iter().map(id).collect::<Result<Vec<_>>>()?;
            ids.sort_unstable();
            ensure!(ids == published, "{} received {ids:?}, not {published:?}", consumer.name);
        }
        Ok(())
    }

    /// Deploys a new version, a stored version that was never live, and the oldest version.
    async fn versions_go_live(&self) -> Result<()> {
        let publish = self.fleet.cli(0)?.arg("publish").arg(sample::folder("rules"));
        publish.exits(exit::CONFLICT, "--version 1.1.0").await?;
        publish.ok("--version 2.0.0").await?;
        self.deploy(&["rollout", "2.0.0"], "2.0.0").await?;
        // It has the change of a version that the sample rolled back.
        self.fleet.cli(0)?.exits(exit::USAGE, "rollout 1.3.0 --reason test").await?;
        self.deploy(&["rollout", "1.3.0", "--override"], "1.3.0").await?;
        self.deploy(&["rollback", "--to", "1.0.0"], "1.0.0").await
    }

    async fn deploy(&self, command: &[&str], version: &str) -> Result<()> {
        self.fleet.cli(0)?.args(command).ok("--reason test").await?;
        for agent in &self.fleet.agents {
            let served = agent.get("/v1/ruleset").await?;
            ensure!(served["version"] == version, "{} serves {served}", agent.name());
            let known = self.expected.versions.iter().find(|known| known["version"] == version);
            if let Some(known) = known {
                ensure!(served["digest"] == known["digest"], "{} serves {served}", agent.name());
            }
        }
        Ok(())
    }
}

impl Event {
    fn field(&self, name: &str) -> Value {
        match name {
            "topic" => self.topic.clone().into(),
            "payload" => self.payload.clone(),
            _ => self.key.clone(),
        }
    }
}

/// A consumer of events that acks what it has read.
struct Session {
    api: SocketAddr,
    name: String,
    topic: Option<String>,
    /// The cursor to resume from, if the client stores its own.
    cursor: Option<String>,
}

impl Session {
    fn new(api: SocketAddr, name: &str) -> Session {
        Session { api, name: name.to_owned(), topic: None, cursor: None }
    }

    /// Reads until `count` events have arrived or a long poll times out.
    async fn read(&mut self, count: usize) -> Result<Vec<Value>> {
        let mut received = Vec::new();
        while received.len() < count {
            let mut path = format!("/v1/events?consumer={}&wait=60s", self.name);
            for (parameter, value) in [("topics", &self.topic), ("cursor", &self.cursor)] {
                if let Some(value) = value {
                    path.push_str(&format!("&{parameter}={value}"));
                }
            }
            let mut response = http::send(self.api, "GET", &path, &[], "").await?.ok()?;
            let Value::Array(events) = response["events"].take() else {
                bail!("no events: {response}")
            };
            if events.is_empty() {
                break;
            }
            received.extend(events);
            if self.cursor.is_some() {
                self.cursor = response["cursor"].as_str().map(str::to_owned);
            }
            let path = format!("/v1/consumers/{}/ack", self.name);
            let body = json!({ "cursor": response["cursor"] }).to_string();
            http::send(self.api, "POST", &path, &[], body).await?.ok()?;
        }
        Ok(received)
    }
}

/// Checks that the agent serves the stored live version, with the same evaluation results.
async fn check_served(agent: &Agent, expected: &Expected) -> Result<()> {
    contains(&agent.get("/v1/ruleset").await?, &expected.live)
        .with_context(|| format!("the live version at {}", agent.name()))?;
    let request = expected.evaluation.request.to_string();
    let response = agent.post("/v1/evaluate", request).await?;
    ensure!(
        response["results"] == expected.evaluation.results,
        "{} evaluates differently: {response}",
        agent.name()
    );
    Ok(())
}

/// Checks that the channel's history and the published versions are complete.
async fn check_history(agent: &Agent, expected: &Expected) -> Result<()> {
    let channel = agent.get(&format!("/v1/channels/{}", expected.channel)).await?;
    let versions = agent.get("/v1/versions").await?;
    for (found, expected) in
        [(&channel["chain"], &expected.history), (&versions["versions"], &expected.versions)]
    {
        let found = found.as_array().context("no list")?;
        ensure!(found.len() == expected.len(), "{} has {found:?}", agent.name());
        for (found, expected) in found.iter().zip(expected) {
            contains(found, expected).with_context(|| format!("at {}", agent.name()))?;
        }
    }
    Ok(())
}

/// Checks that `found` has every expected field. A later version may add others.
fn contains(found: &Value, expected: &Value) -> Result<()> {
    for (name, value) in expected.as_object().context("an object")? {
        ensure!(found[name] == *value, "{name} is {}, not {value}", found[name]);
    }
    Ok(())
}

async fn publish(api: SocketAddr, body: &Value, key: Option<&String>) -> Result<Value> {
    let headers: Vec<_> = key.iter().map(|key| ("idempotency-key", key.as_str())).collect();
    http::send(api, "POST", "/v1/events", &headers, body.to_string()).await?.ok()
}

fn id(event: &Value) -> Result<&str> {
    event["id"].as_str().with_context(|| format!("no id in {event}"))
}

//! What a release stored opens whole in the binary under test: state directories, keys, etcd's
//! data, consumers and cursors. `tests/samples` holds it, with what a reader must find.
//!
//! Only the command line and HTTP are spoken here, as by those who have the release.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::{deadline, exit, http};
use cairn_tests::agent::Agent;
use cairn_tests::fleet::Fleet;
use cairn_tests::sample;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::BINARY;

/// `expected.json`, as far as a later version promises it. Ids of nodes are not promised.
#[derive(Deserialize)]
struct Expected {
    channel: String,
    live: Value,
    history: Vec<Value>,
    versions: Vec<Value>,
    evaluation: Evaluation,
    agents: Vec<Named>,
    /// Everything that is delivered; those of one agent in the order in which it took them.
    events: Vec<Event>,
    /// Events whose key another event had first: they have an id, and nobody receives them.
    copies: Vec<Event>,
    consumers: Vec<Reader>,
    cursor: Cursor,
}

#[derive(Deserialize)]
struct Evaluation {
    request: Value,
    results: Value,
}

#[derive(Deserialize)]
struct Named {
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
    /// The event that its publisher named as its cause.
    after: Option<String>,
}

#[derive(Deserialize)]
struct Reader {
    name: String,
    agent: String,
    topic: Option<String>,
    unread: Vec<String>,
}

/// A cursor that a client kept, and what comes after it.
#[derive(Deserialize)]
struct Cursor {
    text: String,
    unread: Vec<String>,
}

/// The sample, opened. Dropping it ends every process and removes every file.
struct Opened {
    expected: Expected,
    fleet: Fleet,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and tar"]
async fn what_1947fc9_stored_opens_whole() -> Result<()> {
    let _serial = deadline::lock();
    opens_whole("1947fc9").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and tar"]
async fn what_has_format_2_opens_whole() -> Result<()> {
    let _serial = deadline::lock();
    opens_whole("2").await
}

async fn opens_whole(sample: &str) -> Result<()> {
    let expected: Expected = sample::expected(sample)?;
    let names = expected.agents.iter().map(|agent| agent.name.as_str());
    let (fleet, coordinator) = sample::fleet(BINARY, sample, names, &[&expected.channel]).await?;
    let mut opened = Opened { expected, fleet };
    // Nobody has etcd yet, and the first has no peer: what was live is served all the same.
    for agent in &mut opened.fleet.agents {
        // Its first start, the one that converts everything, is cut short.
        agent.start().await?;
        agent.kill().await?;
        agent.start().await?;
        agent.ready().await?;
        serves(agent, &opened.expected).await?;
    }
    let _etcd = sample::start_etcd(&opened.fleet, &coordinator).await?;

    for agent in &opened.fleet.agents {
        remembers(agent, &opened.expected).await?;
    }
    opened.unread_events_arrive_once().await?;
    opened.a_kept_cursor_goes_on().await?;
    opened.old_keys_count().await?;
    opened.new_events_arrive_once().await?;
    opened.versions_go_live().await
}

impl Opened {
    fn api(&self, agent: &str) -> Result<SocketAddr> {
        let found = self.fleet.agents.iter().find(|one| one.name() == agent);
        found.with_context(|| format!("no agent {agent}"))?.api()
    }

    /// Each consumer goes on where its last ack left it, also past what its agent never had.
    async fn unread_events_arrive_once(&self) -> Result<()> {
        for consumer in &self.expected.consumers {
            let mut session = Session::new(self.api(&consumer.agent)?, &consumer.name);
            session.topic.clone_from(&consumer.topic);
            let received = session.read(consumer.unread.len()).await?;
            self.judge(&consumer.unread, &received)
                .with_context(|| format!("consumer {} at {}", consumer.name, consumer.agent))?;
        }
        Ok(())
    }

    /// The cursor is from one agent and works at all of them.
    async fn a_kept_cursor_goes_on(&self) -> Result<()> {
        let Cursor { text, unread } = &self.expected.cursor;
        for agent in &self.fleet.agents {
            let name = agent.name();
            let mut session = Session::new(agent.api()?, "keeps-its-cursor");
            session.cursor = Some(text.clone());
            let received = session.read(unread.len()).await?;
            self.judge(unread, &received).with_context(|| format!("a kept cursor at {name}"))?;
        }
        Ok(())
    }

    /// Received are exactly the unread, once each and as they were published, causes first.
    fn judge(&self, unread: &[String], received: &[Value]) -> Result<()> {
        let ids = received.iter().map(id).collect::<Result<Vec<_>>>()?;
        let mut sorted = ids.clone();
        sorted.sort_unstable();
        let mut wanted: Vec<_> = unread.iter().map(String::as_str).collect();
        wanted.sort_unstable();
        ensure!(sorted == wanted, "received {ids:?} instead of {unread:?}");

        let place = |id: &str| ids.iter().position(|received| *received == id);
        let mut latest: BTreeMap<&str, usize> = BTreeMap::new();
        for event in &self.expected.events {
            let Some(at) = place(&event.id) else { continue };
            for part in ["topic", "payload", "key"] {
                let (found, published) = (&received[at][part], event.part(part));
                ensure!(*found == published, "{}: {part} is {found}, not {published}", event.id);
            }
            if let Some(cause) = event.after.as_deref().and_then(place) {
                ensure!(cause < at, "{} came before its cause", event.id);
            }
            if let Some(before) = latest.insert(&event.agent, at) {
                ensure!(
                    before < at,
                    "{} came before one that {} took earlier",
                    event.id,
                    event.agent
                );
            }
        }
        Ok(())
    }

    /// A retry gets the first id, and what happened once does not happen again.
    async fn old_keys_count(&self) -> Result<()> {
        for event in self.expected.events.iter().chain(&self.expected.copies) {
            let body = json!({ "topic": event.topic, "payload": event.payload, "key": event.key });
            if let Some(key) = &event.idempotency_key {
                let answer = publish(self.api(&event.agent)?, &body, Some(key)).await?;
                ensure!(
                    answer["id"] == event.id.as_str() && answer["repeated"] == true,
                    "a retry of {} with {key:?} got {answer}",
                    event.id
                );
            }
            if !event.key.is_null() {
                // By another agent, as after a fail-over. That no consumer receives it shows later.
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
                // All consumers want this topic.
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

    /// A new release, one that was published and never live, and the oldest.
    async fn versions_go_live(&self) -> Result<()> {
        let publish = self.fleet.cli(0)?.arg("publish").arg(sample::folder("rules"));
        publish.exits(exit::CONFLICT, "--version 1.1.0").await?;
        publish.ok("--version 2.0.0").await?;
        for (verb, version) in [("rollout", "2.0.0"), ("rollout", "1.3.0")] {
            self.goes_live(&[verb, version], version).await?;
        }
        self.goes_live(&["rollback", "--to", "1.0.0"], "1.0.0").await
    }

    async fn goes_live(&self, verb: &[&str], version: &str) -> Result<()> {
        self.fleet.cli(0)?.args(verb).ok("--reason test").await?;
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
    fn part(&self, name: &str) -> Value {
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
    /// What it presents, as a client that keeps its own cursor.
    cursor: Option<String>,
}

impl Session {
    fn new(api: SocketAddr, name: &str) -> Session {
        Session { api, name: name.to_owned(), topic: None, cursor: None }
    }

    /// Reads until there are `count` events, or none comes for a while.
    async fn read(&mut self, count: usize) -> Result<Vec<Value>> {
        let mut received = Vec::new();
        while received.len() < count {
            let mut path = format!("/v1/events?consumer={}&wait=60s", self.name);
            for (parameter, value) in [("topics", &self.topic), ("cursor", &self.cursor)] {
                if let Some(value) = value {
                    path.push_str(&format!("&{parameter}={value}"));
                }
            }
            let mut answer = http::send(self.api, "GET", &path, &[], "").await?.ok()?;
            let Value::Array(events) = answer["events"].take() else {
                bail!("no events: {answer}")
            };
            if events.is_empty() {
                break;
            }
            received.extend(events);
            if self.cursor.is_some() {
                self.cursor = answer["cursor"].as_str().map(str::to_owned);
            }
            let path = format!("/v1/consumers/{}/ack", self.name);
            let body = json!({ "cursor": answer["cursor"] }).to_string();
            http::send(self.api, "POST", &path, &[], body).await?.ok()?;
        }
        Ok(received)
    }
}

/// What was live answers reads, as it did.
async fn serves(agent: &Agent, expected: &Expected) -> Result<()> {
    contains(&agent.get("/v1/ruleset").await?, &expected.live)
        .with_context(|| format!("what {} serves", agent.name()))?;
    let request = expected.evaluation.request.to_string();
    let answer = agent.post("/v1/evaluate", request).await?;
    ensure!(
        answer["results"] == expected.evaluation.results,
        "{} evaluates otherwise: {answer}",
        agent.name()
    );
    Ok(())
}

/// The channel's history and the published versions are all there.
async fn remembers(agent: &Agent, expected: &Expected) -> Result<()> {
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

/// Every field that is expected is there; a later version may add others.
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

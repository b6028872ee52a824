//! A consumer as a game service runs one: it asks for everything there is, keeps its cursor
//! together with the effects, presents it at every reconnect, and acks.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use cairn_chaos::history::Observation;
use cairn_gossip::{Cursor, Dot, EventKey, VersionVector};
use cairn_harness::http::{Connection, Endpoint};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::recorder::{Recorder, payload_hash};

/// Before an agent that broke off is asked again.
const TRY_AGAIN: Duration = Duration::from_millis(10);

/// One event as delivered.
#[derive(Clone, Debug, PartialEq)]
pub struct Seen {
    /// Its id.
    pub dot: Dot,
    /// Topic.
    pub topic: String,
    /// Payload.
    pub payload: Value,
    /// The deduplication key, when there is one.
    pub key: Option<EventKey>,
    /// What the consumer has been given, this event included.
    pub known: VersionVector,
    /// What the agent says to that, and to the events that came with this one.
    pub cursor: Arc<str>,
}

impl Seen {
    /// What names this event at every node: its key if it has one, since another node may have
    /// delivered another copy of that key first, otherwise its id.
    #[must_use]
    pub fn identity(&self) -> String {
        match &self.key {
            Some(key) => format!("{}:{}", key.scope, key.n),
            None => self.dot.to_string(),
        }
    }
}

/// What a consumer has, in the order in which it got it. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Effects(Arc<Mutex<Vec<Seen>>>);

impl Effects {
    /// A copy of everything so far.
    #[must_use]
    pub fn all(&self) -> Vec<Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// How many there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// The latest one.
    #[must_use]
    pub fn last(&self) -> Option<Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last().cloned()
    }

    fn push(&self, seen: Seen) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(seen);
    }
}

/// A running consumer. Dropping it ends it.
#[derive(Debug)]
pub struct Consumer {
    /// What it has received.
    pub effects: Effects,
    polls: watch::Receiver<()>,
    task: JoinHandle<()>,
}

impl Consumer {
    /// Starts consuming as number `number`, at whatever address the agent of that number has, for
    /// as long as it lives. What it sees goes into `recorder`.
    #[must_use]
    pub fn start(
        number: u32,
        api: watch::Receiver<Option<Endpoint>>,
        recorder: Recorder,
    ) -> Consumer {
        let effects = Effects::default();
        let (polled, polls) = watch::channel(());
        let life = Life {
            number,
            effects: effects.clone(),
            polled,
            recorder,
            cursor: cairn::api::cursor::encode(&Cursor::new()),
            known: VersionVector::new(),
        };
        let task = tokio::spawn(life.run(api));
        Consumer { effects, polls, task }
    }

    /// Completes when it has received something more than `count` events; returns how many it has.
    ///
    /// # Errors
    /// When the consumer has ended.
    pub async fn beyond(&mut self, count: usize) -> Result<usize> {
        let effects = &self.effects;
        self.polls.wait_for(|()| effects.count() > count).await.context("the consumer ended")?;
        Ok(effects.count())
    }

    /// Completes when it has received all of these events.
    ///
    /// # Errors
    /// When the consumer has ended.
    pub async fn covers(&mut self, events: &VersionVector) -> Result<()> {
        loop {
            let count = self.effects.count();
            let known = self.effects.last().map(|seen| seen.known).unwrap_or_default();
            if known.dominates(events) {
                return Ok(());
            }
            self.beyond(count).await?;
        }
    }

    /// Completes when it has received this event. Then it has also been given everything that the
    /// event's agent had delivered before.
    ///
    /// # Errors
    /// When the consumer has ended.
    pub async fn has(&mut self, event: &Dot) -> Result<()> {
        loop {
            let seen = self.effects.all();
            if seen.iter().any(|seen| seen.dot == *event) {
                return Ok(());
            }
            self.beyond(seen.len()).await?;
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The consumer's own state, which a real one keeps in one transaction.
struct Life {
    number: u32,
    effects: Effects,
    polled: watch::Sender<()>,
    recorder: Recorder,
    /// As the agent wrote it.
    cursor: String,
    /// What it means to an observer.
    known: VersionVector,
}

impl Life {
    async fn run(mut self, mut api: watch::Receiver<Option<Endpoint>>) {
        loop {
            let Ok(endpoint) = api.wait_for(Option::is_some).await.map(|now| now.clone()) else {
                return;
            };
            let Some(address) = &endpoint else { continue };
            let mut connection = Connection::new(address.clone());
            let mut session = None;
            while *api.borrow() == endpoint {
                let taken = tokio::select! {
                    biased;
                    // A consumer that moves abandons its long poll.
                    Ok(()) = api.changed() => break,
                    taken = self.take(&mut connection, &mut session) => taken,
                };
                if taken.is_err() {
                    // Down, or going down: the address may change when it is back.
                    tokio::time::sleep(TRY_AGAIN).await;
                    break;
                }
            }
        }
    }

    /// One long poll: effects and cursor are kept together, then acked. The first poll of a
    /// session does not wait, so that the session's start is known before anything else happens.
    async fn take(&mut self, connection: &mut Connection, session: &mut Option<u64>) -> Result<()> {
        let name = format!("service-{}", self.number);
        let wait = if session.is_some() { "10s" } else { "0s" };
        let path = format!("/v1/events?consumer={name}&wait={wait}&cursor={}", self.cursor);
        let answer = connection.send("GET", &path, &[], "").await?.ok()?;
        let events = answer["events"].as_array().context("no events in the answer")?;
        let cursor = answer["cursor"].as_str().context("no cursor in the answer")?;

        let session = *session.get_or_insert_with(|| self.recorder.open_session(self.number));
        let after: Arc<str> = cursor.into();
        for event in events {
            let seen = read(event, &mut self.known, Arc::clone(&after))?;
            self.recorder.record(Observation::Delivered {
                consumer: self.number,
                session,
                dot: seen.dot,
                payload: payload_hash(&seen.payload),
                topic: seen.topic.clone(),
                key: seen.key.clone(),
            });
            self.effects.push(seen);
        }
        cursor.clone_into(&mut self.cursor);
        self.polled.send_replace(());
        if !events.is_empty() {
            let body = serde_json::json!({ "cursor": cursor }).to_string();
            let path = format!("/v1/consumers/{name}/ack");
            connection.send("POST", &path, &[], body).await?.ok()?;
        }
        Ok(())
    }
}

/// Reads an event and adds it to what the consumer knows.
fn read(event: &Value, known: &mut VersionVector, cursor: Arc<str>) -> Result<Seen> {
    let text = |field: &str| {
        event[field].as_str().with_context(|| format!("an event without {field}: {event}"))
    };
    let key = event["key"].as_object().map(|key| EventKey {
        scope: key["scope"].as_str().unwrap_or_default().to_owned(),
        n: key["n"].as_u64().unwrap_or_default(),
    });
    let dot: Dot = text("id")?.parse()?;
    let topic = text("topic")?.to_owned();
    known.advance(dot.stream, dot.seq);
    let (payload, known) = (event["payload"].clone(), known.clone());
    Ok(Seen { dot, topic, payload, key, known, cursor })
}

//! A consumer that behaves like a game service: it subscribes to all events, stores its cursor atomically
//! with its side effects, resumes from the cursor on reconnect, and acks.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use cairn_chaos::history::{CursorMode, Observation};
use cairn_gossip::event::TIMER_SCOPE;
use cairn_gossip::{Cursor, Dot, EventKey, VersionVector};
use cairn_harness::http::{Connection, Endpoint};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::recorder::{Recorder, payload_hash};

/// Delay before reconnecting to an agent.
const RETRY_DELAY: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// The event id.
    pub dot: Dot,
    pub topic: String,
    pub payload: Value,
    /// The deduplication key, when there is one.
    pub key: Option<EventKey>,
    /// All events delivered to the consumer, up to and including this event.
    pub known: VersionVector,
    /// The cursor returned with this event's batch.
    pub cursor: Arc<str>,
}

impl Delivery {
    /// Returns an identifier that is equal on all nodes: the key, or else the id. The key takes precedence
    /// because nodes may deliver different events with the same key.
    #[must_use]
    pub fn identity(&self) -> String {
        match &self.key {
            Some(key) => format!("{}:{}", key.scope, key.n),
            None => self.dot.to_string(),
        }
    }
}

/// A consumer's received events, in delivery order. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct DeliveryLog(Arc<Mutex<Vec<Delivery>>>);

impl DeliveryLog {
    #[must_use]
    pub fn all(&self) -> Vec<Delivery> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    #[must_use]
    pub fn last(&self) -> Option<Delivery> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last().cloned()
    }

    /// Returns the latest timer instant among the events.
    #[must_use]
    pub fn last_instant(&self) -> Option<u64> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().rev().find_map(|one| timer_instant(one.key.as_ref()))
    }

    fn push(&self, delivery: Delivery) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(delivery);
    }
}

/// A running consumer, which stops on drop.
#[derive(Debug)]
pub struct Consumer {
    pub deliveries: DeliveryLog,
    polls: watch::Receiver<()>,
    task: JoinHandle<()>,
}

impl Consumer {
    /// Starts consumer `number`, which follows `api` across agent restarts and logs deliveries to `recorder`.
    #[must_use]
    pub fn start(
        number: u32,
        api: watch::Receiver<Option<Endpoint>>,
        recorder: Recorder,
    ) -> Consumer {
        Consumer::start_with(CursorMode::WithEffect, number, api, recorder)
    }

    /// Like [`Consumer::start`], but the consumer can also rely on the cursor that the agent stores.
    #[must_use]
    pub fn start_with(
        mode: CursorMode,
        number: u32,
        api: watch::Receiver<Option<Endpoint>>,
        recorder: Recorder,
    ) -> Consumer {
        let deliveries = DeliveryLog::default();
        let (polled, polls) = watch::channel(());
        let worker = Worker {
            mode,
            number,
            deliveries: deliveries.clone(),
            polled,
            recorder,
            cursor: cairn::api::cursor::encode(&Cursor::new()),
            known: VersionVector::new(),
        };
        let task = tokio::spawn(worker.run(api));
        Consumer { deliveries, polls, task }
    }

    /// Waits until more than `count` events have been received, and returns the total.
    pub async fn await_more(&mut self, count: usize) -> Result<usize> {
        let effects = &self.deliveries;
        self.polls.wait_for(|()| effects.count() > count).await.context("the consumer ended")?;
        Ok(effects.count())
    }

    /// Waits until all of `events` have been received.
    pub async fn await_all(&mut self, events: &VersionVector) -> Result<()> {
        loop {
            let count = self.deliveries.count();
            let known = self.deliveries.last().map(|seen| seen.known).unwrap_or_default();
            if known.dominates(events) {
                return Ok(());
            }
            self.await_more(count).await?;
        }
    }

    /// Waits for `event`, and thus for everything that its origin agent had delivered before it.
    pub async fn await_event(&mut self, event: &Dot) -> Result<()> {
        loop {
            let seen = self.deliveries.all();
            if seen.iter().any(|seen| seen.dot == *event) {
                return Ok(());
            }
            self.await_more(seen.len()).await?;
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The consumer's state, which a real consumer would update in one transaction.
struct Worker {
    mode: CursorMode,
    number: u32,
    deliveries: DeliveryLog,
    polled: watch::Sender<()>,
    recorder: Recorder,
    /// The opaque cursor from the agent.
    cursor: String,
    /// The events delivered so far.
    known: VersionVector,
}

impl Worker {
    async fn run(mut self, mut api: watch::Receiver<Option<Endpoint>>) {
        loop {
            let Ok(endpoint) = api.wait_for(Option::is_some).await.map(|now| now.clone()) else {
                return;
            };
            let Some(address) = &endpoint else { continue };
            let mut connection = Connection::new(address.clone());
            let mut session = None;
            while *api.borrow() == endpoint {
                let result = tokio::select! {
                    biased;
                    // A consumer that moves abandons its long poll.
                    Ok(()) = api.changed() => break,
                    result = self.poll(&mut connection, &mut session) => result,
                };
                if result.is_err() {
                    // The agent is down or stopping, and may restart at another address.
                    tokio::time::sleep(RETRY_DELAY).await;
                    break;
                }
            }
        }
    }

    /// Runs one long poll, stores the events with the cursor, then acks. The first poll of a session does not
    /// wait, so that the session's start is recorded before anything else happens.
    async fn poll(&mut self, connection: &mut Connection, session: &mut Option<u64>) -> Result<()> {
        let (name, cursor) = match self.mode {
            CursorMode::WithEffect => {
                (format!("service-{}", self.number), format!("&cursor={}", self.cursor))
            }
            CursorMode::ByNode => (format!("stored-{}", self.number), String::new()),
        };
        let wait = if session.is_some() { "10s" } else { "0s" };
        let path = format!("/v1/events?consumer={name}&wait={wait}{cursor}");
        let response = connection.send("GET", &path, &[], "").await?.ok()?;
        let events = response["events"].as_array().context("no events in the response")?;
        let cursor = response["cursor"].as_str().context("no cursor in the response")?;

        let open = || self.recorder.open_session(self.number, self.mode);
        let session = *session.get_or_insert_with(open);
        let shared_cursor: Arc<str> = cursor.into();
        for event in events {
            let delivery = parse_event(event, &mut self.known, Arc::clone(&shared_cursor))?;
            self.recorder.record(Observation::Delivered {
                consumer: self.number,
                session,
                dot: delivery.dot,
                payload: payload_hash(&delivery.payload),
                topic: delivery.topic.clone(),
                key: delivery.key.clone(),
            });
            self.deliveries.push(delivery);
        }
        cursor.clone_into(&mut self.cursor);
        self.polled.send_replace(());
        if !events.is_empty() {
            let body = serde_json::json!({ "cursor": cursor }).to_string();
            let path = format!("/v1/consumers/{name}/ack");
            connection.send("POST", &path, &[], body).await?.ok()?;
            if self.mode == CursorMode::ByNode {
                let (consumer, cursor) = (self.number, self.known.clone());
                self.recorder.record(Observation::Acked { consumer, node: consumer, cursor });
            }
        }
        Ok(())
    }
}

/// Returns the instant of an event with this key, if it is a timer's.
#[must_use]
pub fn timer_instant(key: Option<&EventKey>) -> Option<u64> {
    key.filter(|key| key.scope.starts_with(TIMER_SCOPE)).map(|key| key.n)
}

/// Parses an event and adds its id to `known`.
fn parse_event(event: &Value, known: &mut VersionVector, cursor: Arc<str>) -> Result<Delivery> {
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
    Ok(Delivery { dot, topic, payload, key, known, cursor })
}

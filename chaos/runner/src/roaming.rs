//! The consumer that moves between agents with its cursor.

use std::time::Duration;

use anyhow::{Context, Result};
use cairn_chaos::history::Observation;
use cairn_gossip::{Dot, VersionVector};
use cairn_harness::http::{self, Endpoint};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::fleet::Fleet;
use cairn_fixtures::consumer::Consumer;
use cairn_fixtures::recorder::{Recorder, payload_hash};

/// Timeout for the first event after a move. Well below the time that an agent waits for lost events.
const TIMEOUT: Duration = Duration::from_secs(30);
const TOPIC: &str = "test.moved";

pub(crate) struct RoamingConsumer {
    pub(crate) consumer: Consumer,
    endpoint: watch::Sender<Option<Endpoint>>,
    /// Updates `endpoint` when the current host's agent restarts.
    follower: JoinSet<()>,
    recorder: Recorder,
    move_count: u128,
}

impl RoamingConsumer {
    /// Creates the consumer, which is not connected until its first move.
    pub(crate) fn new(number: u32, recorder: Recorder) -> RoamingConsumer {
        let (endpoint, api) = watch::channel(None);
        let consumer = Consumer::start(number, api, recorder.clone());
        RoamingConsumer { consumer, endpoint, follower: JoinSet::new(), recorder, move_count: 0 }
    }

    /// Moves to `host`, and waits for an event that it publishes there. The cursor then names that
    /// agent's current stream incarnation, whatever the timing of the load.
    pub(crate) async fn move_to(&mut self, fleet: &Fleet, host: u8) -> Result<()> {
        self.follower.shutdown().await;
        let (mut api, endpoint) = (fleet.host(host).api.clone(), self.endpoint.clone());
        endpoint.send_replace(api.borrow_and_update().clone());
        self.follower.spawn(async move {
            while api.changed().await.is_ok() {
                endpoint.send_replace(api.borrow_and_update().clone());
            }
        });
        self.move_count += 1;
        let event = self.publish(fleet, host).await?;
        let received = timeout(TIMEOUT, self.consumer.await_event(&event)).await;
        received.with_context(|| format!("the consumer stalled before {event}"))?
    }

    async fn publish(&self, fleet: &Fleet, host: u8) -> Result<Dot> {
        let event = json!({"topic": TOPIC, "payload": host, "timeout_ms": TIMEOUT.as_millis()});
        let endpoint = fleet.host(host).api.borrow().clone().context("the agent is not running")?;
        let accepted = http::send(endpoint, "POST", "/v1/events", &[], event.to_string());
        let accepted = accepted.await?.ok()?;
        let dot = accepted["id"].as_str().context("a response without an id")?.parse()?;
        self.recorder.record(Observation::Published {
            node: host.into(),
            // Count down, to avoid the attempt ids of the load.
            attempt: u128::MAX - self.move_count,
            dot,
            id: dot,
            payload: payload_hash(&event["payload"]),
            topic: TOPIC.to_owned(),
            key: None,
            context: VersionVector::new(),
        });
        Ok(dot)
    }
}

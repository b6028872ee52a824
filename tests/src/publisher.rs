//! A game service that publishes events and retries each by its key until it is acked.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_chaos::history::Observation;
use cairn_gossip::{Dot, EventKey};
use cairn_harness::http::{Connection, Endpoint};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::consumer::{Delivery, DeliveryLog};
use crate::recorder::{Recorder, payload_hash};

/// Number of concurrent requests of an unthrottled publisher.
const CONCURRENT_COUNT: usize = 8;

/// Maximum response latency at which a publisher sustains its rate. The load is open-loop, like real players.
const LATENCY_MAX: Duration = Duration::from_secs(5);
/// Cap on concurrent requests, beyond which the publisher falls behind.
const CONCURRENT_COUNT_MAX: usize = 128;

/// Every Nth event is published again with the same key, which must return the original id.
const REPEAT_EVERY: usize = 50;

const RETRY_DELAY: Duration = Duration::from_millis(10);

const TOPIC: &str = "test.event";

/// A publisher's workload.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Index of the target agent.
    pub node: u32,
    pub event_count: usize,
    /// Interval between events. Zero publishes as fast as events are acked.
    pub interval: Duration,
    /// Padding added to each payload.
    pub filler_bytes: usize,
    /// Publishes as a match server should: with an event key, to two disks, and with an idempotency key that
    /// outlives its sidecar. Every other event key is also published by all other publishers.
    pub has_keys: bool,
    /// Deliveries to the publisher's own consumer. Each event cites the latest as its cause.
    pub deliveries: DeliveryLog,
    pub recorder: Recorder,
}

/// Publishes all events, retrying each until it is acked. Counts progress in `done`.
///
/// # Errors
/// Fails on a response that is not retryable.
pub async fn publish(
    plan: Plan,
    api: watch::Receiver<Option<Endpoint>>,
    done: Arc<AtomicUsize>,
) -> Result<()> {
    let (next, started) = (Arc::new(AtomicUsize::new(0)), Instant::now());
    let mut workers = JoinSet::new();
    let count = LATENCY_MAX.as_nanos().checked_div(plan.interval.as_nanos()).unwrap_or(0);
    for _ in 0..usize::try_from(count)?.clamp(CONCURRENT_COUNT, CONCURRENT_COUNT_MAX) {
        let worker = Worker { plan: plan.clone(), started, api: api.clone(), connection: None };
        workers.spawn(worker.run(Arc::clone(&next), Arc::clone(&done)));
    }
    while let Some(worker) = workers.join_next().await {
        worker.context("publisher task")??;
    }
    Ok(())
}

/// A task that sends requests sequentially.
struct Worker {
    plan: Plan,
    started: Instant,
    api: watch::Receiver<Option<Endpoint>>,
    connection: Option<(Endpoint, Connection)>,
}

impl Worker {
    async fn run(mut self, next: Arc<AtomicUsize>, done: Arc<AtomicUsize>) -> Result<()> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= self.plan.event_count {
                return Ok(());
            }
            let due =
                u32::try_from(number).map(|number| self.started + self.plan.interval * number)?;
            if due > Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            self.plan.recorder.record_request(self.attempt(number));
            let cause = self.plan.deliveries.last();
            let payload = json!({
                "publisher": self.plan.node,
                "number": number,
                "cause": cause.as_ref().map(Delivery::identity),
                "filler": "x".repeat(self.plan.filler_bytes),
            });
            self.publish_event(number, &payload, cause.as_ref()).await?;
            if number.is_multiple_of(REPEAT_EVERY) {
                self.publish_event(number, &payload, cause.as_ref()).await?;
            }
            done.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn attempt(&self, number: usize) -> u128 {
        (u128::from(self.plan.node) << 64) | number as u128
    }

    /// Publishes one event, retrying across agent restarts until it is acked.
    async fn publish_event(
        &mut self,
        number: usize,
        payload: &serde_json::Value,
        cause: Option<&Delivery>,
    ) -> Result<()> {
        let key = format!("{}-{number}", self.plan.node);
        let cursor = cause.map(|seen| &*seen.cursor);
        let mut body = json!({ "topic": TOPIC, "payload": payload, "cursor": cursor });
        let mut headers = vec![("idempotency-key", key.as_str())];
        let event_key = self.plan.has_keys.then(|| {
            let owner = if number.is_multiple_of(2) { u32::MAX } else { self.plan.node };
            EventKey { scope: format!("load-{owner}"), n: number as u64 }
        });
        if let Some(EventKey { scope, n }) = &event_key {
            (body["key"], body["level"]) =
                (json!({ "scope": scope, "n": n }), json!("replicated:1"));
            headers.push(("idempotency-scope", "fleet"));
        }
        let body = body.to_string();
        let dot = loop {
            let endpoint = self.api.wait_for(Option::is_some).await.map(|now| now.clone());
            let Some(address) = endpoint.context("the agent was dropped")? else { continue };
            if self.connection.as_ref().is_none_or(|(known, _)| *known != address) {
                self.connection = Some((address.clone(), Connection::new(address)));
            }
            let Some((_, open)) = self.connection.as_mut() else { continue };
            match open.send("POST", "/v1/events", &headers, body.clone()).await {
                Ok(response) if (200..300).contains(&response.status) => {
                    let response = response.json()?;
                    break response["id"].as_str().context("an ack without id")?.parse::<Dot>()?;
                }
                // Transient error or unknown outcome. The idempotency key makes the retry safe.
                Ok(response) if matches!(response.status, 429 | 503 | 504 | 507) => {}
                Ok(response) => bail!(
                    "publishing {key}: {} {}",
                    response.status,
                    String::from_utf8_lossy(&response.body)
                ),
                // The agent was killed. Retry at its next address.
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_DELAY).await;
        };
        self.plan.recorder.record(Observation::Published {
            node: self.plan.node,
            attempt: self.attempt(number),
            dot,
            id: dot,
            payload: payload_hash(payload),
            topic: TOPIC.to_owned(),
            key: event_key,
            context: cause.map(|seen| seen.known.clone()).unwrap_or_default(),
        });
        Ok(())
    }
}

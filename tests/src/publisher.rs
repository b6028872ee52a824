//! A game service that publishes events and retries each by its key until it is acked.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_chaos::history::Observation;
use cairn_gossip::Dot;
use cairn_harness::http::{Connection, Endpoint};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::consumer::{Effects, Seen};
use crate::recorder::{Recorder, payload_hash};

/// How many requests a publisher without a rate has under way.
const CONCURRENT_COUNT: usize = 8;

/// One with a rate keeps it while answers take up to so long, as players do not wait for each other.
const KEEPS_RATE_FOR: Duration = Duration::from_secs(5);
/// Beyond so many requests under way it falls behind all the same.
const CONCURRENT_COUNT_MAX: usize = 128;

/// Every so many events, an acked one is published again under its key: the first id must come back.
const REPEAT_EVERY: usize = 50;

/// Before what was refused or broke is tried again.
const TRY_AGAIN: Duration = Duration::from_millis(10);

/// The topic of everything that publishers publish.
const TOPIC: &str = "test.event";

/// What to publish.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of the agent that it publishes at.
    pub node: u32,
    /// How many events.
    pub event_count: usize,
    /// Between two of them; none for as fast as they are acked.
    pub gap: Duration,
    /// Bytes of a payload beside what the tests read in it.
    pub filler_bytes: usize,
    /// What the publisher's own consumer has seen: each event names the latest as its cause.
    pub seen: Effects,
    /// Who writes down what was acked.
    pub recorder: Recorder,
}

/// Publishes everything, each event until it is acked. Progress is counted in `done`.
///
/// # Errors
/// An answer that no retry can mend.
pub async fn publish(
    plan: Plan,
    api: watch::Receiver<Option<Endpoint>>,
    done: Arc<AtomicUsize>,
) -> Result<()> {
    let (next, began) = (Arc::new(AtomicUsize::new(0)), Instant::now());
    let mut lanes = JoinSet::new();
    let count = KEEPS_RATE_FOR.as_nanos().checked_div(plan.gap.as_nanos()).unwrap_or(0);
    for _ in 0..usize::try_from(count)?.clamp(CONCURRENT_COUNT, CONCURRENT_COUNT_MAX) {
        let lane = Lane { plan: plan.clone(), began, api: api.clone(), connection: None };
        lanes.spawn(lane.run(Arc::clone(&next), Arc::clone(&done)));
    }
    while let Some(lane) = lanes.join_next().await {
        lane.context("a publisher's lane")??;
    }
    Ok(())
}

/// One request after the other.
struct Lane {
    plan: Plan,
    began: Instant,
    api: watch::Receiver<Option<Endpoint>>,
    connection: Option<(Endpoint, Connection)>,
}

impl Lane {
    async fn run(mut self, next: Arc<AtomicUsize>, done: Arc<AtomicUsize>) -> Result<()> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= self.plan.event_count {
                return Ok(());
            }
            let due = u32::try_from(number).map(|number| self.began + self.plan.gap * number)?;
            if due > Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            self.plan.recorder.ask(self.attempt(number));
            let cause = self.plan.seen.last();
            let payload = json!({
                "publisher": self.plan.node,
                "number": number,
                "cause": cause.as_ref().map(Seen::identity),
                "filler": "x".repeat(self.plan.filler_bytes),
            });
            self.event(number, &payload, cause.as_ref()).await?;
            if number.is_multiple_of(REPEAT_EVERY) {
                self.event(number, &payload, cause.as_ref()).await?;
            }
            done.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn attempt(&self, number: usize) -> u128 {
        (u128::from(self.plan.node) << 64) | number as u128
    }

    /// Publishes one event, at whatever address the agent has, until it is acked.
    async fn event(
        &mut self,
        number: usize,
        payload: &serde_json::Value,
        cause: Option<&Seen>,
    ) -> Result<()> {
        let key = format!("{}-{number}", self.plan.node);
        let cursor = cause.map(|seen| &*seen.cursor);
        let body = json!({ "topic": TOPIC, "payload": payload, "cursor": cursor }).to_string();
        let dot = loop {
            let endpoint = self.api.wait_for(Option::is_some).await.map(|now| now.clone());
            let Some(address) = endpoint.context("the agent is gone for good")? else { continue };
            if self.connection.as_ref().is_none_or(|(known, _)| *known != address) {
                self.connection = Some((address.clone(), Connection::new(address)));
            }
            let Some((_, open)) = self.connection.as_mut() else { continue };
            let headers = [("idempotency-key", key.as_str())];
            match open.send("POST", "/v1/events", &headers, body.clone()).await {
                Ok(answer) if (200..300).contains(&answer.status) => {
                    let answer = answer.json()?;
                    break answer["id"].as_str().context("an ack without id")?.parse::<Dot>()?;
                }
                // Refused or unknown for the moment: the key makes the retry safe.
                Ok(answer) if matches!(answer.status, 429 | 503 | 504 | 507) => {}
                Ok(answer) => bail!(
                    "publishing {key}: {} {}",
                    answer.status,
                    String::from_utf8_lossy(&answer.body)
                ),
                // The connection broke: the agent was killed. Its next address answers.
                Err(_) => {}
            }
            tokio::time::sleep(TRY_AGAIN).await;
        };
        self.plan.recorder.record(Observation::Published {
            node: self.plan.node,
            attempt: self.attempt(number),
            dot,
            id: dot,
            payload: payload_hash(payload),
            topic: TOPIC.to_owned(),
            key: None,
            context: cause.map(|seen| seen.known.clone()).unwrap_or_default(),
        });
        Ok(())
    }
}

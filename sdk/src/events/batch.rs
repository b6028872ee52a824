//! Events that share a request. The agent identifies a batch by its idempotency key and its length,
//! so a batch never changes between attempts.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::http::{Client, Failure};

const COUNT_MAX: usize = 256;
/// With the longest cursor, this stays below the agent's limit of 1 MiB.
const BYTES_MAX: usize = 256 << 10;
/// Maximum time between a batch's first and last event. The batch times out with the last one.
const SPAN_MAX: Duration = Duration::from_secs(1);
/// Maximum time that the agent waits for the durability level in one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) json: Box<RawValue>,
    pub(super) channel: Option<String>,
    pub(super) after: Option<String>,
    pub(super) queued_at: Instant,
}

/// One or more events, in order.
pub(super) struct Batch(Vec<Queued>);

impl Batch {
    /// Takes the leading events that share a channel, so that an unknown channel fails only its own events.
    pub(super) fn take(queue: &mut VecDeque<Queued>) -> Option<Batch> {
        let (first, mut bytes) = (queue.front()?, 0);
        let fits = |event: &&Queued| {
            bytes += event.json.get().len();
            (&event.channel, &event.after) == (&first.channel, &first.after)
                && event.queued_at.duration_since(first.queued_at) <= SPAN_MAX
                && bytes <= BYTES_MAX
        };
        let count = queue.iter().take(COUNT_MAX).take_while(fits).count();
        Some(Batch(queue.drain(..count).collect()))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn age(&self) -> Duration {
        self.0.last().map_or(Duration::ZERO, |event| event.queued_at.elapsed())
    }

    /// Makes one attempt, and returns the ids.
    pub(super) fn send(
        &self,
        client: &mut Client<'_>,
        key: &str,
        replicas: u8,
        timeout: Duration,
    ) -> Result<Vec<String>, Failure> {
        #[derive(Serialize)]
        struct Request<'a> {
            events: Vec<&'a RawValue>,
            level: Option<String>,
            timeout_ms: u128,
            cursor: Option<&'a str>,
        }
        #[derive(Deserialize)]
        struct Accepted {
            ids: Vec<String>,
        }
        let request = Request {
            events: self.0.iter().map(|event| &*event.json).collect(),
            level: (replicas > 0).then(|| format!("replicated:{replicas}")),
            timeout_ms: timeout.min(ATTEMPT_TIMEOUT).as_millis(),
            cursor: self.0.first().and_then(|event| event.after.as_deref()),
        };
        // Plain data cannot fail to serialize.
        let json = serde_json::to_string(&request).unwrap_or_default();
        let headers = format!("idempotency-key: {key}\r\nidempotency-scope: fleet\r\n");
        let body = client.post("/v1/events/batch", &headers, &json)?;
        let Accepted { ids } = serde_json::from_slice(&body).map_err(Failure::malformed)?;
        if ids.len() != self.len() {
            return Err(Failure::malformed(format!("{} ids for {} events", ids.len(), self.len())));
        }
        Ok(ids)
    }
}

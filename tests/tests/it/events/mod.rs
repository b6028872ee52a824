//! Events on real processes: batches, channels, consumer names, ephemeral agents, timers and overload.

mod consumers;
mod ephemeral;
mod overload;
mod publishing;
mod replay;
mod restore;
mod sdk;
mod shutdown;
mod timers;

use anyhow::{Result, ensure};
use cairn_harness::http::{self, HttpResponse};
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, items};

impl Cluster {
    async fn post(
        &self,
        agent: usize,
        path: &str,
        key: Option<&str>,
        body: &Value,
    ) -> Result<HttpResponse> {
        let header = key.map(|key| ("idempotency-key", key));
        http::send(self.api(agent)?, "POST", path, header.as_slice(), body.to_string()).await
    }

    async fn publish_event(&self, agent: usize, payload: &str) -> Result<Value> {
        self.post(agent, "/v1/events", None, &json!({"topic": "t", "payload": payload})).await?.ok()
    }

    /// Registers the consumer of a query, such as `game&channel=hunt/prod`.
    async fn subscribe(&self, agent: usize, query: &str) -> Result<Value> {
        self.get(agent, &format!("/v1/events?consumer={query}")).await
    }

    /// The events of a registered consumer, up to the first for which `is_last` holds.
    async fn receive(
        &self,
        agent: usize,
        query: &str,
        is_last: impl Fn(&Value) -> bool,
    ) -> Result<Vec<Value>> {
        let (mut events, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.subscribe(agent, &format!("{query}&wait=25s&cursor={cursor}")).await?;
            ensure!(!items(&page["events"]).is_empty(), "nothing followed {events:?}");
            for event in items(&page["events"]) {
                events.push(event.clone());
                if is_last(event) {
                    return Ok(events);
                }
            }
            cursor = page["cursor"].as_str().unwrap_or_default().to_owned();
        }
    }

    /// The payloads of a registered consumer's events, up to the payload `last`.
    async fn payloads(&self, agent: usize, query: &str) -> Result<Value> {
        let events = self.receive(agent, query, |event| event["payload"] == "last").await?;
        Ok(events.iter().map(|event| event["payload"].clone()).collect())
    }
}

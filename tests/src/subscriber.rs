//! A consumer that stores its own cursor, and reads only when and where a test directs it.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::agent::Agent;
use crate::check::{items, until};

/// A consumer's saved state. A clone resumes from the same position.
#[derive(Clone, Debug, Default)]
pub struct Subscriber {
    query: String,
    pub cursor: String,
    /// The received events, in order.
    pub events: Vec<Value>,
    pub gaps: Vec<Value>,
}

impl Subscriber {
    /// Subscribes to new events only. `query` is a name with options, such as `game&topics=boss`.
    pub async fn new(agent: &Agent, query: &str) -> Result<Subscriber> {
        let mut subscriber = Subscriber { query: query.to_owned(), ..Subscriber::default() };
        subscriber.poll(agent, "0s").await?;
        Ok(subscriber)
    }

    /// Reads one page.
    pub async fn poll(&mut self, agent: &Agent, wait: &str) -> Result<()> {
        let path = format!("/v1/events?consumer={}&wait={wait}&cursor={}", self.query, self.cursor);
        let page = agent.get(&path).await?;
        page["cursor"].as_str().context("a page without a cursor")?.clone_into(&mut self.cursor);
        self.events.extend_from_slice(items(&page["events"]));
        self.gaps.extend(page.get("gap").cloned());
        Ok(())
    }

    /// Reads pages until `is_done` holds.
    pub async fn read_until(
        &mut self,
        agent: &Agent,
        is_done: impl Fn(&Subscriber) -> bool,
    ) -> Result<()> {
        let read = until("the consumer has read enough", async || {
            self.poll(agent, "1s").await?;
            Ok(is_done(self))
        });
        read.await.with_context(|| format!("at {}: {self:?}", agent.name()))
    }

    /// Reads pages until an event with this payload arrives.
    pub async fn read_through(&mut self, agent: &Agent, payload: &str) -> Result<()> {
        self.read_until(agent, |read| read.payloads().contains(&payload.into())).await
    }

    pub fn payloads(&self) -> Vec<Value> {
        self.events.iter().map(|event| event["payload"].clone()).collect()
    }
}

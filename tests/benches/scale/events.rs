//! A consumer on every node, and the check that each receives every event exactly once.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cairn_tests::fleet::Fleet;
use cairn_tests::subscriber::Subscriber;
use futures::future::try_join_all;
use serde_json::json;
use tokio::time::timeout;

use crate::meter::TimedOut;

const PUBLISHERS: usize = 5;
/// The number of events in one round.
pub(crate) const ROUND: usize = 20;

/// The consumers keep their cursors between rounds, so a replay after a fault is a duplicate.
#[derive(Default)]
pub(crate) struct Events {
    subscribers: Vec<Subscriber>,
    /// The payloads of the acknowledged events.
    acknowledged: Vec<usize>,
    attempted: usize,
}

impl Events {
    /// Subscribes on every running node, unless that has been done.
    pub(crate) async fn subscribe(&mut self, fleet: &Fleet, limit: Duration) -> Result<()> {
        if self.subscribers.is_empty() {
            let subscribe =
                |node: usize| Subscriber::new(&fleet.agents[node], "bench&topics=bench");
            let all = timeout(limit, try_join_all(fleet.running().map(subscribe)));
            self.subscribers = all.await.context(TimedOut)??;
        }
        Ok(())
    }

    /// Publishes one round and reads it on every running node. An acknowledged event that has not arrived
    /// within `limit` counts as lost.
    pub(crate) async fn deliver(&mut self, fleet: &Fleet, limit: Duration) -> Result<()> {
        self.subscribe(fleet, limit).await?;
        timeout(limit, self.publish(fleet)).await.context(TimedOut)??;
        let expected = &self.acknowledged;
        let consumers = fleet.agents.iter().zip(&mut self.subscribers);
        let running = consumers.filter(|(agent, _)| agent.process().is_some());
        let reads = running.map(|(agent, subscriber)| async move {
            let read = timeout(limit, async {
                while expected.iter().any(|&event| copies(subscriber, event) == 0) {
                    subscriber.poll(agent, "10s").await?;
                }
                // A duplicate may follow the last event.
                subscriber.poll(agent, "0s").await
            });
            let (read, name) = (read.await.context(TimedOut).flatten(), agent.name());
            ensure!(subscriber.gaps.is_empty(), "{name} reported gaps: {:?}", subscriber.gaps);
            for &event in expected {
                let copies = copies(subscriber, event);
                ensure!(
                    copies == 1,
                    "{name} delivered event {event} {copies} times; read: {read:?}"
                );
            }
            read
        });
        try_join_all(reads).await.map(drop)
    }

    async fn publish(&mut self, fleet: &Fleet) -> Result<()> {
        for _ in 0..ROUND {
            self.attempted += 1;
            let node = self.attempted % PUBLISHERS * fleet.agents.len() / PUBLISHERS;
            let event = json!({ "topic": "bench", "payload": self.attempted });
            fleet.agents[node].post("/v1/events", event).await?;
            self.acknowledged.push(self.attempted);
        }
        Ok(())
    }
}

fn copies(subscriber: &Subscriber, payload: usize) -> usize {
    subscriber.events.iter().filter(|event| event["payload"] == payload).count()
}

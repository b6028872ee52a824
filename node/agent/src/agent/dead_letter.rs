//! Dead-lettered events, which the agent accepted while partitioned for longer than the retention period.

use std::time::Duration;

use cairn_gossip::{Batch, Dot, Event as GossipEvent, Level};
use cairn_store::{DeadLetterKey, Store, StoreError};

use super::completion::Completion;
use super::error::PublishError;
use super::handle::AgentHandle;
use super::request::PublishEvent;

/// Timeout for republishing one dead-lettered event.
const REPUBLISH_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum DeadLetterError {
    /// An event could not be republished. All earlier events were.
    #[error(transparent)]
    Publish(#[from] PublishError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl AgentHandle {
    /// Returns the dead-lettered events, oldest first.
    pub async fn dead_letters(&self) -> Result<Vec<(Dot, GossipEvent)>, DeadLetterError> {
        let batches = run_blocking(self.shared.store.clone(), batches).await?;
        Ok(batches.into_iter().flat_map(|(_, batch)| events(batch)).collect())
    }

    /// Republishes the dead-lettered events and returns their count. Stops at the first error; a retry does
    /// not create duplicates.
    pub async fn republish_dead_letters(&self) -> Result<u64, DeadLetterError> {
        let mut published = 0;
        for (key, batch) in run_blocking(self.shared.store.clone(), batches).await? {
            for (dot, event) in events(batch) {
                self.publish_event(republish_request(dot, event)).await?;
                published += 1;
            }
            self.remove_dead_letter(key).await?;
        }
        Ok(published)
    }

    /// Discards the dead-lettered events and returns their count.
    pub async fn drop_dead_letters(&self) -> Result<u64, DeadLetterError> {
        let batches = run_blocking(self.shared.store.clone(), batches).await?;
        let dropped = count(&batches);
        for (key, _) in batches {
            self.remove_dead_letter(key).await?;
        }
        Ok(dropped)
    }

    async fn remove_dead_letter(&self, key: DeadLetterKey) -> Result<(), StoreError> {
        let remaining = run_blocking(self.shared.store.clone(), move |store| {
            store.remove_dead_letter(key)?;
            Ok(count(&batches(store)?))
        });
        // Sending fails only after the agent has stopped.
        let _ = self.shared.completions.send(Completion::DeadLetters(remaining.await?));
        Ok(())
    }
}

pub(super) async fn run_blocking<T: Send + 'static>(
    store: Store,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let done = tokio::task::spawn_blocking(move || work(&store)).await;
    done.unwrap_or_else(|error| Err(StoreError::Stopped { reason: error.to_string() }))
}

/// Returns the dead-lettered batches with their keys. They were verified before they were stored.
pub(super) fn batches(store: &Store) -> Result<Vec<(DeadLetterKey, Batch)>, StoreError> {
    let stored = store.dead_letters()?.into_iter();
    Ok(stored.filter_map(|(key, signed)| Some((key, signed.batch().ok()?))).collect())
}

pub(super) fn count(batches: &[(DeadLetterKey, Batch)]) -> u64 {
    batches.iter().map(|(_, batch)| batch.events.len() as u64).sum()
}

pub(super) fn events(batch: Batch) -> impl Iterator<Item = (Dot, GossipEvent)> {
    let (stream, first_seq) = (batch.stream, batch.first_seq);
    (first_seq..).zip(batch.events).map(move |(seq, event)| (Dot { stream, seq }, event))
}

/// Builds the request that republishes a dead-lettered event. The idempotency key contains the original id,
/// so retries publish it only once.
pub(super) fn republish_request(dot: Dot, event: GossipEvent) -> PublishEvent {
    PublishEvent {
        topic: event.topic,
        channel: event.routing.channel,
        payload: event.payload,
        key: event.key,
        idempotency: Some(format!("set aside {dot}")),
        has_fleet_key: false,
        may_repeat: event.routing.may_repeat,
        context: None,
        level: Level::Local,
        timeout: REPUBLISH_TIMEOUT,
    }
}

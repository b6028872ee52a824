//! Dead-lettered events, which the agent accepted while partitioned for longer than the retention period.

use std::time::Duration;

use cairn_gossip::{Batch, Dot, Event as GossipEvent, Level};
use cairn_store::{DeadLetterKey, Store, StoreError};

use crate::agent::interface::request::PublishEvent;

/// Timeout for republishing one dead-lettered event.
const REPUBLISH_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn run_blocking<T: Send + 'static>(
    store: Store,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let done = tokio::task::spawn_blocking(move || work(&store)).await;
    done.unwrap_or_else(|error| Err(StoreError::Stopped { reason: error.to_string() }))
}

/// Returns the dead-lettered batches with their keys. They were verified before they were stored.
pub(crate) fn batches(store: &Store) -> Result<Vec<(DeadLetterKey, Batch)>, StoreError> {
    let stored = store.dead_letters()?.into_iter();
    Ok(stored.filter_map(|(key, signed)| Some((key, signed.batch().ok()?))).collect())
}

pub(crate) fn count(batches: &[(DeadLetterKey, Batch)]) -> u64 {
    batches.iter().map(|(_, batch)| batch.events.len() as u64).sum()
}

pub(crate) fn events(batch: Batch) -> impl Iterator<Item = (Dot, GossipEvent)> {
    let (stream, first_seq) = (batch.stream, batch.first_seq);
    (first_seq..).zip(batch.events).map(move |(seq, event)| (Dot { stream, seq }, event))
}

/// Builds the request that republishes a dead-lettered event. The idempotency key contains the original id,
/// so retries publish it only once.
pub(crate) fn republish_request(dot: Dot, event: GossipEvent) -> PublishEvent {
    PublishEvent {
        topic: event.topic,
        channel: event.routing.channel,
        names: Some(event.routing.names),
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

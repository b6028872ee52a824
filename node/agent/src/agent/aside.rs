//! Dead-lettered events: those that the agent accepted while partitioned for longer than the retention.

use std::time::Duration;

use cairn_gossip::{Batch, Dot, Event as GossipEvent, Level};
use cairn_store::{DeadLetterKey, Store, StoreError};

use super::completion::Completion;
use super::error::PublishError;
use super::handle::AgentHandle;
use super::request::PublishEvent;

/// How long one event that was put aside may take to be published again.
const AGAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Why events that were put aside stay there.
#[derive(Debug, thiserror::Error)]
pub enum AsideError {
    /// One could not be published. Those before it were.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The disk.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// What the agent took while it was alone for longer than anything is kept.
impl AgentHandle {
    /// These events, the oldest first.
    ///
    /// # Errors
    /// When they cannot be read.
    pub async fn aside(&self) -> Result<Vec<(Dot, GossipEvent)>, AsideError> {
        let batches = off_loop(self.shared.store.clone(), batches).await?;
        Ok(batches.into_iter().flat_map(|(_, batch)| events(batch)).collect())
    }

    /// Publishes them again, now. Returns how many there were.
    ///
    /// # Errors
    /// What went wrong with the first that is still aside. To ask again publishes none twice.
    pub async fn publish_aside(&self) -> Result<u64, AsideError> {
        let mut published = 0;
        for (key, batch) in off_loop(self.shared.store.clone(), batches).await? {
            for (dot, event) in events(batch) {
                self.publish_event(again(dot, event)).await?;
                published += 1;
            }
            self.remove_aside(key).await?;
        }
        Ok(published)
    }

    /// Forgets them. Returns how many there were.
    ///
    /// # Errors
    /// When the disk refuses.
    pub async fn drop_aside(&self) -> Result<u64, AsideError> {
        let batches = off_loop(self.shared.store.clone(), batches).await?;
        let dropped = count(&batches);
        for (key, _) in batches {
            self.remove_aside(key).await?;
        }
        Ok(dropped)
    }

    async fn remove_aside(&self, key: DeadLetterKey) -> Result<(), StoreError> {
        let left = off_loop(self.shared.store.clone(), move |store| {
            store.remove_dead_letter(key)?;
            Ok(count(&batches(store)?))
        });
        // The loop is gone when the agent stopped: then nobody counts them.
        let _ = self.shared.completions.send(Completion::SetAside(left.await?));
        Ok(())
    }
}

pub(super) async fn off_loop<T: Send + 'static>(
    store: Store,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let done = tokio::task::spawn_blocking(move || work(&store)).await;
    done.unwrap_or_else(|error| Err(StoreError::Stopped { reason: error.to_string() }))
}

/// The batches that are aside, by their keys. They were checked before they were written.
pub(super) fn batches(store: &Store) -> Result<Vec<(DeadLetterKey, Batch)>, StoreError> {
    let aside = store.dead_letters()?.into_iter();
    Ok(aside.filter_map(|(key, signed)| Some((key, signed.batch().ok()?))).collect())
}

pub(super) fn count(batches: &[(DeadLetterKey, Batch)]) -> u64 {
    batches.iter().map(|(_, batch)| batch.events.len() as u64).sum()
}

pub(super) fn events(batch: Batch) -> impl Iterator<Item = (Dot, GossipEvent)> {
    let (stream, first_seq) = (batch.stream, batch.first_seq);
    (first_seq..).zip(batch.events).map(move |(seq, event)| (Dot { stream, seq }, event))
}

/// The same event once more. Its first id is the key, so that it is published once however often this
/// is tried.
pub(super) fn again(dot: Dot, event: GossipEvent) -> PublishEvent {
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
        timeout: AGAIN_TIMEOUT,
    }
}

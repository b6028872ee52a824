//! Lists, republishes and discards dead-lettered events.

use cairn_gossip::{Dot, Event as GossipEvent};
use cairn_store::{DeadLetterKey, StoreError};

use super::AgentHandle;
use crate::agent::events::dead_letter::{batches, count, events, republish_request, run_blocking};
use crate::agent::interface::completion::Completion;
use crate::agent::interface::error::PublishError;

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

//! Looks up published versions, after restoring those that the coordinator has lost.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_coordinator::{Coordinator, CoordinatorError, VersionRecord};
use cairn_gossip::{BundleHead, Directive};
use cairn_merkle::Digest;
use cairn_store::{Store, StoreError};
use tokio::time::sleep;

use super::AgentHandle;
use crate::agent::control::versions::{
    POLL_PERIOD, RESTORE_TIMEOUT, register_missing, wait_for_newest,
};
use crate::agent::interface::error::AddBundleError;

impl AgentHandle {
    /// Returns the published versions of a rule set. A rebuilt controller learns them from agents after its
    /// coordinator has started, so any that the coordinator is missing are registered first.
    pub async fn versions(
        &self,
        coordinator: &dyn Coordinator,
        ruleset: &str,
    ) -> Result<Vec<VersionRecord>, CoordinatorError> {
        let heads = read(self, Store::heads).await.unwrap_or_default();
        let listed = coordinator.versions(ruleset).await?;
        let is_missing = |head: &BundleHead| {
            head.ruleset == ruleset && listed.iter().all(|one| one.version != head.bundle.version)
        };
        if heads.iter().any(is_missing) && ensure_registered(self, coordinator).await.is_ok() {
            return coordinator.versions(ruleset).await;
        }
        Ok(listed)
    }
}

/// Looks up a version's digest in the local store: in the bundle heads, then in the channel histories.
pub(crate) async fn known_digest(
    agent: &AgentHandle,
    ruleset: &str,
    version: &str,
) -> Result<Option<Digest>, AddBundleError> {
    let known = agent.channel_views().await.map_err(AddBundleError::Stopped)?;
    let recorded = known.into_iter().map(|known| known.channel);
    let channels: BTreeSet<String> = recorded.chain(agent.channels().iter().cloned()).collect();
    let (ruleset, version) = (ruleset.to_owned(), version.to_owned());
    read(agent, move |store| {
        if let Some(head) = store.version(&ruleset, &version)? {
            return Ok(Some(head.bundle.digest));
        }
        let of_ruleset =
            |channel: &&String| channel.split_once('/').is_some_and(|(name, _)| name == ruleset);
        for channel in channels.iter().filter(of_ruleset) {
            let history = store.history(channel)?;
            let mut targets =
                history.iter().filter_map(|one| Some(Directive::decode(&one.body).ok()?.target));
            if let Some(target) = targets.find(|target| target.version == version) {
                return Ok(Some(target.digest));
            }
        }
        Ok(None)
    })
    .await
}

/// Waits until a rebuilt or restored controller has heard which versions its fleet has, or has given up.
pub(crate) async fn await_recovery(agent: &AgentHandle) -> Result<(), AddBundleError> {
    while agent.status().await?.recovering {
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}

/// Ensures that the coordinator has every version that the fleet knows. After data loss it would otherwise
/// allow a version number to be reused.
pub(crate) async fn ensure_registered(
    agent: &AgentHandle,
    coordinator: &dyn Coordinator,
) -> Result<(), AddBundleError> {
    let newest = read(agent, Store::heads).await?;
    // An embedded coordinator has no archive, and no other controller to wait for.
    let timeout = if agent.shared.archiver.is_some() { RESTORE_TIMEOUT } else { Duration::ZERO };
    if wait_for_newest(coordinator, &newest, timeout).await? {
        return Ok(());
    }
    // No other controller restored the versions in time.
    let versions = read(agent, Store::versions).await?;
    Ok(register_missing(coordinator, versions).await?)
}

/// Reads the store on a blocking thread.
async fn read<T: Send + 'static>(
    agent: &AgentHandle,
    query: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, AddBundleError> {
    let store = agent.shared.store.clone();
    match tokio::task::spawn_blocking(move || query(&store)).await {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => {
            let (code, reason) = ("store".to_owned(), error.to_string());
            Err(AddBundleError::Rejected { code, reason })
        }
        Err(_) => Err(AddBundleError::Stopped(agent.stopped_error())),
    }
}
